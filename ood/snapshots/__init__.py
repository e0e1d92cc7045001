"""Saves and restores an app's files and databases, for snapshots, backups and moves."""
