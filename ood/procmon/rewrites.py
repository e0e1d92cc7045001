"""Records the data files that an app loads and then rewrites.

Only one worker can do that without losing changes, and an earlier release may not understand the
result.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec.structs import replace

from ood.common import userfiles
from ood.common.recordfile import RecordFile
from ood.model.data.persistent_files import FileVersion
from ood.model.document import App
from ood.procmon.core.fileuse import FileUse

RELEASES_MAX = 10
"""Releases to remember: a release is watched for a day, during which later ones may fail."""


class RewrittenFile(msgspec.Struct, frozen=True):
    """A file that is no log, cache or record, and that a worker has loaded and rewritten.

    :ivar release: the last release whose workers have used it.
    :ivar at_startup: whether they load it as they start.
    """

    path: str
    release: str
    at_startup: bool


class ReleaseWrites(msgspec.Struct, frozen=True):
    """What a release has done to the app's data files.

    :ivar inherited: the file that earlier releases have rewritten, if any.
    :ivar version: that file's version before the release first started.
    :ivar changed: a data file that its workers have loaded and rewritten.
    """

    inherited: str = ""
    version: FileVersion | None = None
    changed: str = ""


class Rewrites(msgspec.Struct, frozen=True):
    """The stored state of a :class:`RewriteHistory`; the oldest release comes first."""

    file: RewrittenFile | None = None
    releases: Mapping[str, ReleaseWrites] = {}


class RewriteHistory:
    """Remembers which data file an app rewrites, and which of its releases have changed one."""

    def __init__(self, path: Path) -> None:
        self._kept = RecordFile(path, Rewrites)
        self.forget = self._kept.forget

    @property
    def file(self) -> RewrittenFile | None:
        return self._kept.record.file

    def starting(self, settings: App) -> None:
        """Note how the first worker of a release finds the app's data."""
        if settings.release and settings.release not in self._kept.record.releases:
            path = self.file.path if self.file else ""
            self._record(settings.release, ReleaseWrites(path, _version(settings, path)))

    def observe(self, release: str, use: FileUse) -> None:
        writes = self._kept.record.releases.get(release)
        if writes is not None and use.changed and not writes.changed:
            self._record(release, replace(writes, changed=use.changed))
        if use.rewritten and not (self.file and self.file.at_startup):
            self._kept.change(file=RewrittenFile(use.rewritten, release, at_startup=True))
        elif use.edited and not self.file:
            self._kept.change(file=RewrittenFile(use.edited, release, at_startup=False))

    def stopped(self, release: str, use: FileUse) -> None:
        """Forget the file once a worker of another release has served without it."""
        if self.file and self.file.release != release:
            is_used = use.mentions(self.file.path)
            self._kept.change(file=replace(self.file, release=release) if is_used else None)

    def changed_by(self, settings: App) -> str:
        """Return a data file that has been rewritten or removed under the release of ``settings``.

        The disk also shows what workers don't report, such as the work of a ``prestart`` script.
        """
        writes = self._kept.record.releases.get(settings.release or "", ReleaseWrites())
        is_intact = _version(settings, writes.inherited) == writes.version
        return writes.changed or ("" if is_intact else writes.inherited)

    def _record(self, release: str, writes: ReleaseWrites) -> None:
        releases = {**self._kept.record.releases, release: writes}
        self._kept.change(releases=dict([*releases.items()][-RELEASES_MAX:]))


def _version(settings: App, path: str) -> FileVersion | None:
    """Return the version of a file as a worker has named it; None if there is none."""
    root = "".join(settings.cwd.partition(f"/{settings.release}")[:2])
    try:
        status = userfiles.status(os.path.join(root, path)) if path else None
    except OSError:
        return None
    return None if status is None else (status.st_mtime_ns, status.st_size)
