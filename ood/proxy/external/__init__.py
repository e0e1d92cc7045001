"""Apps of type proxy, whose requests go to upstream servers."""
