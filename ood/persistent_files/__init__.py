"""Keeps the files that an app writes, such as uploads, across its releases."""
