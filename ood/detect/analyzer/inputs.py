"""Tells whether an analysis would find the same facts again, by the files that it has looked at."""

from __future__ import annotations

import hashlib
import os
import time
from collections.abc import Iterable

from ood.common import userfiles
from ood.detect.facts import Inputs

PATHS_BYTES_MAX = 256 << 10
"""Size of an app's paths, which the service keeps in memory: those of some 5,000 files."""
TICK_NANOSECONDS = 20_000_000
"""Two changes of a file within this time may get the same timestamp."""

_Stamp = tuple[int, int] | None
"""A file's inode and the time of its last change; None if it is missing or out of reach."""


class InputRecorder:
    """Notes the state of each path below ``root`` before the analysis reads it."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._stamps: dict[str, _Stamp] = {}
        self._is_settled = True

    def note(self, path: str) -> None:
        name = path.removeprefix(f"{self._root}/")
        if name in self._stamps:
            return
        stamp = self._stamps[name] = _stamp(path)
        if stamp is not None and stamp[1] > time.time_ns() - TICK_NANOSECONDS:
            self._is_settled = False

    def inputs(self) -> Inputs | None:
        """Return None if there are too many, or a change might go unnoticed."""
        paths = os.fsencode("\0".join(self._stamps))
        if len(paths) > PATHS_BYTES_MAX or not self._is_settled:
            return None
        return Inputs(paths, _digest(self._stamps.values()))


def are_unchanged(inputs: Inputs, root: str, reader: userfiles.UserIdentity) -> bool:
    """Whether the paths are as the analysis found them, for the user that it ran as. Blocks."""
    names = os.fsdecode(inputs.paths).split("\0")
    with userfiles.acting_as(reader):
        return _digest(_stamp(os.path.join(root, name)) for name in names) == inputs.digest


def _stamp(path: str) -> _Stamp:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns


def _digest(stamps: Iterable[_Stamp]) -> str:
    return hashlib.sha256(repr([*stamps]).encode()).hexdigest()
