"""Shares users and API tokens between the members."""
