"""Finds memory that keeps growing after garbage collection."""
