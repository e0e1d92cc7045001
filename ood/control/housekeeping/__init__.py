"""Security updates, Node.js versions, snapshots and disk space."""
