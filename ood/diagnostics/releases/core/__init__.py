"""Compares releases and describes the result, without I/O or a clock."""
