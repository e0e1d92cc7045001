"""Reads a project's source code: one index of its files, and their syntax."""
