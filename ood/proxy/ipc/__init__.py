"""Communication between a proxy process and the service."""
