"""Slow queries and lock waits, from the database servers' own views."""
