"""Writes, compresses and unpacks dumps for all engines."""
