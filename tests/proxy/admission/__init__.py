"""Tests of the queue in front of an overloaded app."""
