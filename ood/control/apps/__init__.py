"""Creates, configures and describes apps."""
