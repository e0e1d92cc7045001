"""Commands that plan, deploy and clone."""
