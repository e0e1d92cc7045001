"""Exclusive rights of a machine, and the end of its work when it loses them."""
