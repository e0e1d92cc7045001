"""Cluster-wide locks, and the fencing that ends a machine's work when it loses one."""
