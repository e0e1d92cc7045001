"""Finds out where the time of slow requests goes."""
