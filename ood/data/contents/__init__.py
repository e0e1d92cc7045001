"""Saves, restores and checks file-based copies of whole sites."""
