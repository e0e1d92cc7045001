"""Raises intrusion alerts for blocked programs, new executables and busy processes."""
