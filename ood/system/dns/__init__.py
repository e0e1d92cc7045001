"""Looks up domains in DNS."""
