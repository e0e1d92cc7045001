"""Request rules, paths and upstream servers."""
