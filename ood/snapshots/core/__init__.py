"""Decides which snapshots to keep and what counts as lost data, without I/O."""
