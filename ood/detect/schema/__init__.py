"""Detects how an app creates and changes its tables."""
