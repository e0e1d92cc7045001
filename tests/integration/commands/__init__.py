"""The command line against a real service."""
