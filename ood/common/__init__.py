"""Utilities for all subsystems: time, files, background work."""
