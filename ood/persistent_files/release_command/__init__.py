"""Lets a release command, such as a migration, work on an app's persistent files."""
