"""Checks that a started app works."""
