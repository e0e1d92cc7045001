"""The default ports of URLs."""

HTTP_PORT, HTTPS_PORT = 80, 443
