"""Detects rows and columns that a build, migration or start has deleted."""
