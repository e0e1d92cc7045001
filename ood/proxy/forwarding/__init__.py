"""Forwards a request to a worker, and its response to the client."""
