"""Generates PostgreSQL's SQL and parses its dumps, without I/O."""
