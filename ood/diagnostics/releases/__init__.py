"""Watches each new release, and rolls back one that fails."""
