"""Commands for vulnerabilities and incident response."""
