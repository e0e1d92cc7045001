"""Values in an app's configuration."""
