"""Shares users, API tokens and SSH keys between the members."""
