"""Carries out the plan of a deployment, one subject a module."""
