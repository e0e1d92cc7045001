"""Counters and error reports."""
