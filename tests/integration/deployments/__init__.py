"""Deployments and rollbacks."""
