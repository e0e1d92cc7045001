"""Keeps a second copy of an app's data, and fails over. Only its two members import this."""
