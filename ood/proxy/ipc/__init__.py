"""What a proxy process exchanges with the service."""
