"""Unpacks archives in a separate program, which runs as the app's user and trusts nothing.

``formats.py`` recognises a file by its content, ``extractor.py`` writes what is in it,
``download.py`` fetches it, ``program.py`` is the program, and ``unpack.py`` runs it for ood. All
but the last need only the standard library.
"""
