"""``ood cert``."""
