"""Checks an app's settings, and tracks where their values come from."""
