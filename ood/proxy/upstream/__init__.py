"""Connections to workers, and the choice among them."""
