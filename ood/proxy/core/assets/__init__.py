"""Assets: files whose content never changes for a URL, such as a build's hashed scripts."""
