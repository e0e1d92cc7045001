"""Turns samples of database sessions into evidence, without I/O."""
