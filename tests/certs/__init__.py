"""Tests of certificate management."""
