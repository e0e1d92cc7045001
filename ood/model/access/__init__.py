"""Access to apps, and how a change of settings affects it."""
