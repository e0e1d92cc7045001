"""Requests through the reverse proxy."""
