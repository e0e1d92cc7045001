"""Commands that act on running apps."""
