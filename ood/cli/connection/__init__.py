"""Reaches the service: locally, over SSH or by URL."""
