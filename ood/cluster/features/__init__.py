"""Connects ood's subsystems with the other machines of the cluster."""
