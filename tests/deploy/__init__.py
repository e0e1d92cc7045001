"""Tests of fetching and building releases."""
