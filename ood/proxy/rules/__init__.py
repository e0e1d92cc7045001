"""Evaluates the apps' request rules."""
