"""Decides what a deployment does, from facts and settings. Nothing here changes anything."""
