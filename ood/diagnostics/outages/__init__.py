"""Follows the databases, mail servers and other services that apps connect to."""
