"""Shared fixtures for integration tests: a running service, its clients, and apps from npm."""
