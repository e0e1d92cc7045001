"""Vulnerabilities, intrusion alerts and the sandbox."""
