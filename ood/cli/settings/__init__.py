"""Commands for settings and environment variables."""
