"""Keeps the programs of a site to its own files and ports; see docs/reference/sandbox.md."""
