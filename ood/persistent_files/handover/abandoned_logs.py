"""Reports log files that an app stops rotating when its release changes.

file-stream-rotator, which winston uses, deletes only the files in a list that it keeps for each
absolute path. Every release has another path, and so begins an empty list.
"""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import chain, islice
from shlex import join

from ood.model.data.persistent_files import UNWATCHED
from ood.persistent_files.release_tree import ReleaseTree

LIST_SUFFIX = "-audit.json"
HEAD_BYTES = 4096
"""A list names its own path at the beginning."""
ENTRIES_MAX = 20_000
"""Entries of the data directory to look at, which takes 20 ms."""


def report_abandoned_logs(old: ReleaseTree) -> None:
    """Report if the app's log rotation will no longer delete the logs of the release ``old``."""
    app_files, own_path = old.app_files, f"/releases/{old.name}/".encode()
    parked = (
        (app_files.data, path) for path, _ in islice(app_files.data.scan(UNWATCHED), ENTRIES_MAX)
    )
    with suppress(OSError):
        for tree, path in chain(parked, ((old.tree, path) for path in old.changes.data)):
            is_list = path.endswith(LIST_SUFFIX) and os.path.basename(path).startswith(".")
            if is_list and own_path in tree.head(path, HEAD_BYTES):
                key = path if tree is app_files.data else old.key(path)
                directory = f"./{os.path.dirname(key)}/"
                old_logs = ("-maxdepth", "1", "-name", "*.log*", "-mtime", "+30", "-delete")
                command = join(
                    ("ood", "run", app_files.home.name, "--", "find", directory, *old_logs)
                )
                app_files.pending.notes.append(
                    "log files of earlier releases pile up, because the app rotates them "
                    "by their absolute path; a developer can make it relative. To delete those "
                    f"older than 30 days: {command}"
                )
                app_files.save()
