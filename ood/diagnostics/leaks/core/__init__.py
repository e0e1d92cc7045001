"""Decides what is a leak and when to look closer, without I/O."""
