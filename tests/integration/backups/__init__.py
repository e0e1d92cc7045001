"""Snapshots, backups, restores and moves."""
