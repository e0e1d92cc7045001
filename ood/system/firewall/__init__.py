"""Finds a firewall on this machine that closes a port.

A port counts as closed only if no rule could admit a visitor: one that isn't understood may.
"""
