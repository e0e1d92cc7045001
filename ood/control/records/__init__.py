"""Records builds, running deployments and configuration changes."""
