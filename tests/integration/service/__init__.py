"""The service itself: starting, upgrading and failing."""
