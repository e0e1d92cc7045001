"""Replaces an app's data with saved data, and keeps a snapshot to undo that."""
