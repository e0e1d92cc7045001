"""Databases, ORMs and migrations."""
