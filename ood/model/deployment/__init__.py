"""Releases, webhooks, clones and previews."""
