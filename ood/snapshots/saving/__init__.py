"""Writes an app's files, dumps and settings into a directory."""
