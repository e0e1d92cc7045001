"""Holds the requests that an overloaded app has no room for."""
