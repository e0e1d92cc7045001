"""Parses the preload module's report of a worker's file use: lines with a kind and a path.

The app can write anything there, so paths are only compared and shown, never opened.
"""

from __future__ import annotations

import posixpath

LISTENS = "listens"
"""The process that serves requests is being watched."""
TRAPS = "traps"
"""A process handles a stop signal, so it may save data when it stops."""
STORE = "store"
"""A process has loaded the file, and then rewritten it or appended to it."""
LOADED = "loaded"
"""Read during startup."""
MISSED = "missed"
"""Looked for during startup, but not found."""
READ = "read"
"""First read after startup."""
WROTE = "wrote"
"""Appended to, or written after startup."""
FILLED = "filled"
"""Created after a failed read: a cache entry, or a new store that is loaded on demand."""
REWROTE = "rewrote"
"""Created after a failed lookup, and written again without being read."""
KINDS = (LISTENS, TRAPS, STORE, LOADED, MISSED, READ, WROTE, FILLED, REWROTE)

PATHS_MAX = 1_000
"""Paths to keep of each kind: twice what one process reports."""
PATH_LENGTH_MAX = 200
"""Characters to keep of a path's end."""


class FileUse:
    """The files that one worker has read and written, as its preload module reports them.

    Paths in its release are relative, so that releases can be compared.

    :param root: the end of the path of its release, or its directory if it has none.
    """

    def __init__(self, root: str) -> None:
        self._root = root.rstrip("/") + "/"
        self._paths: dict[str, set[str]] = {kind: set() for kind in KINDS}

    def feed(self, data: bytes) -> int:
        """Add the complete lines in ``data``; return their length."""
        length = data.rfind(b"\n") + 1
        for line in data[:length].decode(errors="replace").split("\n"):
            kind, _, path = line.partition(" ")
            if kind in self._paths and len(self._paths[kind]) < PATHS_MAX:
                name = path.split(self._root, 1)[-1][-PATH_LENGTH_MAX:]
                self._paths[kind].add("".join(filter(str.isprintable, name)))
        return length

    @property
    def is_watched(self) -> bool:
        return bool(self._paths[LISTENS])

    @property
    def store(self) -> str:
        """A file that the worker loads and writes; empty if there is none."""
        return min(self._paths[STORE], key=lambda path: (len(path), path), default="")

    def store_shared_with(self, older: FileUse) -> str:
        """Return a file that this new worker has loaded and ``older`` writes, if any."""
        ours, theirs = self._paths, older._paths
        return min(ours[LOADED] & theirs[WROTE] | ours[READ] & theirs[REWROTE], default="")

    def starts_with(self, path: str) -> bool:
        return path in self._paths[LOADED] or path in self._paths[MISSED]

    def mentions(self, path: str) -> bool:
        return any(path in paths for paths in self._paths.values())

    @property
    def created_on_demand(self) -> set[str]:
        return self._paths[FILLED] | self._paths[REWROTE]

    def suspects(self) -> set[str]:
        """Return files that the worker may save on exit, and directories with possible stores."""
        paths = self._paths
        saved = paths[LOADED] | paths[MISSED] if paths[TRAPS] else set()
        created = map(posixpath.dirname, self.created_on_demand)
        return {path for path in (*saved, *created) if "node_modules/" not in path}
