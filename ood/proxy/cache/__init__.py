"""The cache for apps' responses, which all proxy processes share."""
