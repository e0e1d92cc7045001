"""Passes an app's written and deleted files from one release to the next."""
