"""Finds the hashed files of each release, and tells proxy processes which of them are public."""
