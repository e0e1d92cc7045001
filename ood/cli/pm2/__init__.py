"""``ood import``: takes over apps from PM2."""
