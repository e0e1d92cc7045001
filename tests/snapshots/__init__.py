"""Tests of saving and restoring apps' data."""
