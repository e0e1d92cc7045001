"""Request statistics by route, client and crawler."""
