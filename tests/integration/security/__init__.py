"""Vulnerabilities, intrusions and the isolation of apps."""
