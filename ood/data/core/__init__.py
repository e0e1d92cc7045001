"""Generates SQL and option files, without I/O."""
