"""A shop with a standby, on three hosts with the Debian package."""
