"""Shows the manual, and generates its reference pages."""
