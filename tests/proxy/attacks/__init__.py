"""Attacks on what the edge forwards, judged by independent parsers."""
