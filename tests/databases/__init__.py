"""Tests of the database engines and their dumps."""
