"""Commands for users, API tokens and logging in."""
