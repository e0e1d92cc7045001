"""Detects how an app behaves while it runs."""
