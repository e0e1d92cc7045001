"""Runs deployments and rollbacks; :mod:`.pipeline` has their stages."""
