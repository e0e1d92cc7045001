"""Creates, lists and removes releases of apps."""
