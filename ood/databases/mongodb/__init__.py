"""The MongoDB engine, with one server for each app."""
