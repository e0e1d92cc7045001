"""Detects the databases of an app, and the variables that lead to them."""
