"""One provider for each ORM and migration tool."""
