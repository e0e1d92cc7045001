"""Analyses apps' sources outside the service, and stores the facts."""
