"""Decides when changed files cause a restart."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from ood.model.values.globs import Globs

QUIET_SECONDS = 0.2
"""Quiet period before a restart, because an editor may write several files."""
WAIT_SECONDS_MAX = 2.0
"""Maximum wait for a quiet period: a build may write continuously."""
SOON_SECONDS = 5.0
"""A change within this time of a restart may have been made by the app itself."""
IN_A_ROW_MAX = 5
"""Consecutive restarts that can plausibly come from a person editing files."""
PAUSE_SECONDS_MAX = 60.0
"""Longest pause between restarts of an app that changes watched files at each start."""
NAMES_KEPT = 3
"""Changed files to name in a message; the others are counted."""

DEFAULT_IGNORED = (
    "node_modules",
    "bower_components",
    "__pycache__",
    "coverage",
    "logs",
    "uploads",
    *("*.log", "*.pid", "*.sock", "*.tmp", "*.bak", "*~", "#*#", "4913"),
    *("*.sqlite", "*.sqlite3", "*.db", "*-journal", "*-wal", "*-shm"),
)
"""Files that change without being code: installed packages, what running programs write, and
editors' temporary files (vim tests write access with a file 4913). Names that begin with a dot are
ignored as well, except .env, .env.local and the like.
"""


class IgnoredPaths:
    """The paths whose changes don't restart an app with the ``watch`` setting.

    :param globs: the user's patterns, relative to ``cwd``.
    """

    def __init__(self, globs: Iterable[str]) -> None:
        self._own = Globs(globs)
        self._defaults = Globs(DEFAULT_IGNORED)

    def covers(self, path: str, root: str) -> bool:
        """Whether ``path`` is ignored; both paths are relative to ``cwd``.

        :param root: the watched directory above ``path``; the defaults don't apply to its own name.
        """
        if self._own.cover(path):
            return True
        inner = path[len(root) :].lstrip("/") if root else path
        return self._defaults.cover(inner) or any(map(_hidden, inner.split("/")))


def _hidden(name: str) -> bool:
    return name.startswith(".") and name != ".env" and not name.startswith(".env.")


@dataclass
class RestartDebouncer:
    """Batches file changes into one restart, and backs off if restarts keep following.

    :ivar in_a_row: consecutive restarts with short pauses.
    """

    in_a_row: int = 0
    _names: dict[str, None] = field(default_factory=dict)
    _more: bool = False
    _count: int = 0
    _first: float = 0.0
    _last: float = 0.0
    _ended: float | None = None

    def add(self, name: str, now: float) -> None:
        if not self._count:
            self._first = now
        self._last = now
        self._count += 1
        if name in self._names or len(self._names) < NAMES_KEPT:
            self._names[name] = None
        else:
            self._more = True

    @property
    def pause(self) -> float:
        """Minimum time between the last restart and the next one."""
        excess = self.in_a_row - IN_A_ROW_MAX
        return min(SOON_SECONDS * 2.0 ** min(excess, 10), PAUSE_SECONDS_MAX) if excess >= 0 else 0.0

    def due(self) -> float | None:
        """Return when to restart; None if nothing has changed."""
        if not self._count:
            return None
        moment = min(self._last + QUIET_SECONDS, self._first + WAIT_SECONDS_MAX)
        return moment if self._ended is None else max(moment, self._ended + self.pause)

    def begin(self) -> str:
        """Start a restart; describe the changes."""
        soon = self._ended is not None and self._first < self._ended + SOON_SECONDS
        self.in_a_row = self.in_a_row + 1 if soon else 0
        text, more = ", ".join(self._names), self._more
        self._names, self._count, self._more = {}, 0, False
        return f"{text} and more" if more else text

    def end(self, now: float) -> None:
        """Record the end of a restart, successful or not."""
        self._ended = now
