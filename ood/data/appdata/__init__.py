"""An app's system user and data, which outlive its releases."""
