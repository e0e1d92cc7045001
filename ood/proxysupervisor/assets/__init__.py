"""Finds the hashed files of each release, and tells edges which of them are public."""
