"""Floating IPs: runs keepalived for VRRP."""
