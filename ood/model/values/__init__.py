"""Small value types and their parsers."""
