"""Explains why an app is slow, failing or leaking, and watches its releases."""
