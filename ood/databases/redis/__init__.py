"""The Redis and Valkey engine, with one server for each app."""
