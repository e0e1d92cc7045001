"""Incident response: dismissing intrusion alerts and rotating secrets."""
