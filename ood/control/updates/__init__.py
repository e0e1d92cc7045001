"""Finds newer versions of apps, and deploys them on a schedule."""
