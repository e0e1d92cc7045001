"""Recognises dumps and references to databases, and compares row counts, without I/O."""
