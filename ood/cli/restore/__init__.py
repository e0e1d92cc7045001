"""Restoring from a backup."""
