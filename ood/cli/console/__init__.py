"""Input, output and prompts."""
