"""Reads text, JSON, YAML and env files as people and programs write them."""
