"""Derives intrusion alerts from one app's files and processes. Everything here blocks."""

from __future__ import annotations

import math
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common import userfiles
from ood.common.clock import to_rfc3339, wall_time
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.intrusions.alerts import (
    BLOCKED,
    BUSY,
    EXECUTABLE,
    AlertRecord,
    IntrusionAlert,
    KnownFile,
    printable,
)
from ood.intrusions.files import DirectoryWatch, FileWatcher
from ood.intrusions.processes import ProcessClassifier
from ood.intrusions.targets import DATA, OWN_DIRECTORY, RELEASE, WatchTarget
from ood.system.executables import Executable, identify_executable
from ood.system.processes import Process

KNOWN_MAX = 500
"""Executables to remember for an app; each look checks that they still exist."""
KNOWN_PATH_BYTES_MAX = 2048
"""Longest path to remember: an app must not make the record of its alerts too large to read."""
BLOCKED_BYTES_MAX = 16 << 10
"""Size to read of the list of blocked programs, which its writer limits to less."""


class IntrusionDetector:
    """Raises and stores intrusion alerts for one app, from its files and processes.

    :param file: keeps its alerts.
    :param since_ns: when the app was first seen, if ``file`` doesn't say.
    :ivar build: the wall-clock times between which its last build ran, in ns.
    """

    def __init__(self, file: Path, since_ns: int) -> None:
        self.target: WatchTarget | None = None
        self.places: list[DirectoryWatch] = []
        self.build: tuple[float, float] = (math.inf, math.inf)
        self._file = RecordFile(file, AlertRecord, LIST_BYTES_MAX)
        self._since_ns = self.record.watched_since_ns or since_ns
        self._draft = self.record
        self._known: dict[str, KnownFile] = {}
        self._fresh: list[IntrusionAlert] = []

    @property
    def record(self) -> AlertRecord:
        """The last saved state; any thread may read it."""
        return self._file.record

    def follow(self, target: WatchTarget | None, watcher: FileWatcher) -> None:
        """Watch the writable directories of ``target``; None stops watching."""
        kept = {(watched.place, watched.account): watched for watched in self.places}
        self.target, self.places = target, []
        if target is not None:
            for place in target.places:
                watched = kept.pop((place, target.account), None)
                self.places.append(watched or DirectoryWatch(place, target.account, watcher))
        for watched in kept.values():
            watched.close()

    def forget(self) -> None:
        self._file.forget()

    def look(
        self, busy: Collection[Process], table: Mapping[int, Process], workers: Collection[int]
    ) -> list[IntrusionAlert]:
        """Check the app's files and processes; return the new alerts.

        :param busy: the busy processes of the app's user.
        """
        target = self.target
        if target is None:
            return []
        self._draft, self._fresh = self.record, []
        self._known = {os.fsdecode(file.path): file for file in self.record.known}
        for watched in self.places:
            if watched.candidates:
                self._take_files(target, watched)
        self._take_blocked(target)
        if busy:
            self._take_busy(target, ProcessClassifier(target, table, workers, self._known), busy)
        if not any(watched.walks or watched.candidates for watched in self.places):
            self._forget_removed(target)  # not earlier: a sweep may find where they were moved
        short = (file for file in self._known.values() if len(file.path) <= KNOWN_PATH_BYTES_MAX)
        known = tuple(short)[:KNOWN_MAX]
        self._file.change(watched_since_ns=self._since_ns, signs=self._draft.signs, known=known)
        return self._fresh

    def dismiss(self, *, expected: bool) -> tuple[IntrusionAlert, ...]:
        """Remove all alerts, and return them.

        :param expected: whether their programs are the app's own, and never count again.
        """
        alerts = self.record.signs
        subjects = (alert.subject for alert in alerts if expected and alert.kind != BLOCKED)
        self._file.change(
            signs=(), expected=tuple(dict.fromkeys((*self.record.expected, *subjects)))
        )
        return alerts

    def kept_executables(self, before: Collection[KnownFile]) -> Iterator[str]:
        """Yield the executables in the app's data, except those left by earlier builds."""
        target = self.target
        for file in self.record.known:
            path = os.fsdecode(file.path)
            is_told = (file.built and file in before) or printable(path) in self.record.expected
            if target is not None and not target.in_release(path) and not is_told:
                yield path

    def _add(self, target: WatchTarget, kind: str, path: str, cause: str) -> None:
        now = wall_time()
        time = now.astimezone().strftime("%Y-%m-%d %H:%M")
        alert = IntrusionAlert(
            kind, printable(target.subject(path)), to_rfc3339(now), f"{cause} (seen {time})."
        )
        if self._draft.accepts(alert):
            self._draft = msgspec.structs.replace(self._draft, signs=(*self._draft.signs, alert))
            self._fresh.append(alert)

    def _take_files(self, target: WatchTarget, watched: DirectoryWatch) -> None:
        kind = watched.place.kind
        fingerprints = {file.fingerprint: file for file in self._known.values()}
        for inner, program in sorted(_written_programs(target, watched).items()):
            path, changed_ns = str(watched.place.path / inner), program.status.st_ctime_ns
            # The owner of a directory edits scripts there, and compiles what isn't for Node.
            is_owners = kind == OWN_DIRECTORY and (program.is_script or not target.runs_node)
            if is_owners or target.allows(path):
                continue
            same = fingerprints.get(program.fingerprint)
            is_built = kind == DATA and self.build[0] <= changed_ns <= self.build[1]
            built = is_built if same is None else same.built
            self._known[path] = KnownFile(os.fsencode(path), program.fingerprint, built)
            if same is None and not is_built and changed_ns >= self._since_ns:
                self._add(target, EXECUTABLE, path, f"wrote the executable {printable(path)}")

    def _forget_removed(self, target: WatchTarget) -> None:
        """Forget executables that are gone, so that they are new if they come back."""
        for path in list(self._known):
            found = target.in_release(path)
            is_current = found is None or found[0] == target.app.release
            if not is_current or not userfiles.is_file(path):
                del self._known[path]

    def _take_blocked(self, target: WatchTarget) -> None:
        for reported in _take_lines(target.blocked):
            name = os.path.basename(reported)
            namesakes = (path for path in self._known if os.path.basename(path) == name)
            path = target.locate(reported) if os.path.isabs(reported) else next(namesakes, reported)
            self._add(target, BLOCKED, path, f"tried to run {printable(path)}, which was blocked")

    def _take_busy(
        self, target: WatchTarget, judge: ProcessClassifier, busy: Iterable[Process]
    ) -> None:
        for process, program in judge.unusual(busy):
            path = program.script or program.path or process.name
            what = f"a command given to {path}" if program.is_inline else path
            cause = f"high CPU usage by {printable(what)} (PID {process.pid})"
            self._add(target, BUSY, path, f"{cause}, which the app doesn't normally run")


def _written_programs(target: WatchTarget, watched: DirectoryWatch) -> dict[str, Executable]:
    found: dict[str, Executable] = {}
    candidates = watched.take_candidates()
    with suppress(OSError), watched.tree() as tree:
        for path in candidates:
            with suppress(OSError):
                if program := identify_executable(tree, path):
                    found[path] = program
    if found and watched.place.kind == RELEASE:
        for path in target.shipped(watched.place.path.name, found):
            del found[path]
    return found


def _take_lines(file: Path) -> list[str]:
    """Return the lines of an app's file, and remove it."""
    if not os.path.lexists(file):
        return []
    text = b""
    with suppress(OSError):
        text = userfiles.read_file(file, BLOCKED_BYTES_MAX)
        with userfiles.open_parent(file, follow=False) as (directory, name):
            os.unlink(name, dir_fd=directory)
    return [os.fsdecode(line) for line in text.split(b"\n") if line and b"\0" not in line]
