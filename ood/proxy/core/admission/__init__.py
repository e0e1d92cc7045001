"""Decides which requests an overloaded app gets now, and which wait."""
