"""The web interface and the API on ``webDomain``."""
