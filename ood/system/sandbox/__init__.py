"""Keeps the programs of an app to its own files and ports; see docs/reference/sandbox.md."""
