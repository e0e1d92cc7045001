"""Connects the parts of an ood with the other machines of its cluster."""
