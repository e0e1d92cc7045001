"""Databases, backups and persistent files."""
