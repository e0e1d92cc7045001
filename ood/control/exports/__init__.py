"""Writes one app's archive for its next owner, and creates an app from one."""
