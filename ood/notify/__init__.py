"""Sends event notifications to programs and webhooks."""
