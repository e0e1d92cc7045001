"""Tests of persistent files and of apps' system users."""
