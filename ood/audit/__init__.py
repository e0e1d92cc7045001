"""Checks apps' installed packages against their registry's advisories.

An app chooses its files and its registry, so :mod:`.program` reads and asks as the app's user.
:mod:`.service` runs it, and keeps the results.
"""
