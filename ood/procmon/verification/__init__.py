"""Checks that workers serve their app's home page."""
