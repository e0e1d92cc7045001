"""Tests for error groups and failing routes."""
