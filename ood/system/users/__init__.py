"""Creates and removes the system users of apps."""
