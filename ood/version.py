"""Derives ood's version from its commit, the same in a clone, a shallow clone and an archive.

``1.0.20261226100828.1798279495+g5a8853c`` is the series, the commit time (UTC), the author's
timestamp and the commit. The author's timestamp orders the commits of a rebase, which share their
commit time. Counting commits would be shorter, but archives and shallow clones can't do it.

``VERSION``, beside this file, holds a placeholder. ``git archive`` replaces it with the commit
(see ``.gitattributes``), and a build with the finished version. ``setup.py`` runs this file before
anything is installed, so it imports only the standard library.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime, timezone
from pathlib import Path
from typing import NamedTuple

SERIES = "1.2"
"""Raised by hand, to mark a notable release."""
STAMP = "ood/VERSION"
GIT_SECONDS_MAX = 60
"""Only a hung git takes this long."""

_COMMIT = re.compile(r"(?m)^(\d+) (\d+) ([0-9a-f]{40,})$")
_FINISHED = re.compile(r"\d+\.\d+\.\S+")


class _Commit(NamedTuple):
    committed: int
    authored: int
    name: str


def version_of(root: Path) -> str:
    """Return the version of the ood in a source tree or in ``site-packages``.

    A tree that doesn't know its commit is dated by its newest file, and marked ``+unknown``.
    """
    stamp = ""
    with suppress(OSError):
        stamp = (root / STAMP).read_text("ascii", "replace").strip()
    if _FINISHED.fullmatch(stamp):
        return stamp
    if (root / ".git").exists():
        with suppress(OSError, ValueError, subprocess.SubprocessError):
            return _from_git(root)
    if archived := _commits(stamp):
        return _format(archived[0], 0, archived[0])
    files = (path for path in (root / "ood").rglob("*") if "__pycache__" not in path.parts)
    return f"{SERIES}.{_last_change(path for path in files if path.is_file())}+unknown"


def _from_git(root: Path) -> str:
    """Return a checkout's version; uncommitted changes add ``.d`` and the time of the last one.

    A commit that is dated no later than an ancestor, because it was made in the same second or by
    a wrong clock, takes that ancestor's times and adds its distance.

    :raises ValueError: git lists no commits.
    """
    history = _commits(_git(root, "rev-list", "--topo-order", "--format=%ct %at %H", "HEAD", "--"))
    latest = max(reversed(history), key=lambda commit: (commit.committed, commit.authored))
    distance = int(_git(root, "rev-list", "--count", f"{latest.name}..HEAD", "--"))
    version = _format(latest, distance, history[0])
    status = _git(root, "status", "--porcelain", "-z", "--no-renames", "--untracked-files=all")
    changed = [
        root / entry[3:]
        for entry in status.split("\0")
        if entry and (not entry.startswith("??") or entry.startswith("?? ood/"))
    ]
    return f"{version}.d{_last_change(changed)}" if changed else version


def _git(root: Path, *arguments: str) -> str:
    # With --git-dir, git also reads another user's checkout, whose code is being run anyway.
    command = ["git", "--git-dir=.git", "--no-optional-locks", *arguments]
    environ = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    done = subprocess.run(  # noqa: S603 - fixed words
        command, cwd=root, env=environ, capture_output=True, check=True, timeout=GIT_SECONDS_MAX
    )
    return os.fsdecode(done.stdout)


def _commits(text: str) -> list[_Commit]:
    return [_Commit(int(found[1]), int(found[2]), found[3]) for found in _COMMIT.finditer(text)]


def _format(latest: _Commit, distance: int, head: _Commit) -> str:
    after = f".{distance}" if distance else ""
    return f"{SERIES}.{_digits(latest.committed)}.{latest.authored}{after}+g{head.name[:7]}"


def _last_change(paths: Iterable[Path]) -> str:
    """Return when one of the files was last written; a deleted one counts by its directory."""
    moments = [0.0]
    for path in paths:
        for place in (path, *path.parents):
            with suppress(OSError):
                moments.append(place.lstat().st_mtime)
                break
    return _digits(max(moments))


def _digits(timestamp: float) -> str:
    return datetime.fromtimestamp(timestamp, timezone.utc).strftime("%Y%m%d%H%M%S")
