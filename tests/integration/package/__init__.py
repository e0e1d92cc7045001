"""The Debian package under systemd, and the demo."""
