"""A cluster's members and the configuration that they share."""
