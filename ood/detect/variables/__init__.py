"""Detects the environment variables and secrets that an app needs."""
