"""Generates MariaDB's SQL, and parses and translates its dumps, without I/O."""
