"""Shared data and communication between machines. Not imported on a standalone machine."""
