"""Commands for databases, snapshots and backups."""
