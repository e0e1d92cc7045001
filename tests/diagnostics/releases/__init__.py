"""The watch of new releases."""
