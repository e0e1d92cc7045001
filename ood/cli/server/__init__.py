"""Commands that set up the server."""
