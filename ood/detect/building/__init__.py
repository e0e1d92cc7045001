"""Detects how a project is installed, built and started."""
