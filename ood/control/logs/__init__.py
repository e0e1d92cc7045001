"""Searches the apps' log files."""
