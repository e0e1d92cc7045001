"""Tests of the low-level socket layer."""
