"""Recipes for well-known apps: their format, the shipped ones, and their use for a new app."""
