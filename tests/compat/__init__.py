"""Compatibility: programs for the last release keep working, and data of every release opens.

The text files in ``released/`` record what the last release's manual offers. To break something in
them on purpose, add the line that the failing test prints to ``breaks.txt``.

Stored data has no such exception. Each archive has a home, and from the third on its backups:

=================== ======================================================================
``data.tar.xz``     three kinds of app, and a Raft log
``data-2.tar.xz``   a git source, users, a job; ``member.tar.xz`` is a cluster member
``data-3.tar.xz``   databases and a snapshot
``data-4.tar.xz``   a sandboxed app; ``problems-4.json`` is its list of problems
``data-5.tar.xz``   tasks, a token and a clone
``data-6.tar.xz``   persistent files inside the release, and statistics
``data-7.tar.xz``   prebuilt and private apps, an export; ``recipe-7.tar.xz`` has a recipe
``data-8.tar.xz``   a signing key, a mail server, an SSH key and another host's files
=================== ======================================================================
"""

LAST_RELEASE = "15d3286f"
"""The commit of 1.1, from which upgrades are tested."""
