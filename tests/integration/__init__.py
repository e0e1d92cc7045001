"""Tests that run the real service with real programs, one test at a time."""
