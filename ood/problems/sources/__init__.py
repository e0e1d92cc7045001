"""Sources that watch apps, databases and the machine."""
