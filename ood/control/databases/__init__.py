"""Gives apps their databases, and checks that they can use them."""
