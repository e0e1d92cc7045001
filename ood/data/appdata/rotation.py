"""Reports log files that an app stops rotating when its release changes.

file-stream-rotator, which winston uses, deletes only the files in a list that it keeps for each
absolute path. Every release has another path, and so begins an empty list.
"""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import islice
from shlex import join

from ood.data.appdata.release import ReleaseTree
from ood.model.data.persistent_files import UNWATCHED

LIST_SUFFIX = "-audit.json"
HEAD_BYTES = 4096
"""A list names its own path at the beginning."""
ENTRIES_MAX = 20_000
"""Entries of the data directory to look at, which takes 20 ms."""


def report_abandoned_logs(old: ReleaseTree) -> None:
    site, own_path = old.site, f"/releases/{old.name}/".encode()
    with suppress(OSError):
        for path, entry in islice(site.data.scan(UNWATCHED), ENTRIES_MAX):
            is_list = entry.name.startswith(".") and entry.name.endswith(LIST_SUFFIX)
            if is_list and own_path in site.data.head(path, HEAD_BYTES):
                directory = str(site.data.path / os.path.dirname(path))
                old_logs = ("-maxdepth", "1", "-name", "*.log*", "-mtime", "+30", "-delete")
                command = join(("ood", "run", site.home.name, "--", "find", directory, *old_logs))
                site.pending.notes.append(
                    "warning: log files of earlier releases pile up, because the app rotates them "
                    "by their absolute path; a developer can make it relative. To delete those "
                    f"older than 30 days: {command}"
                )
                site.save()
