"""Tells an app's data from its code and caches, without I/O."""
