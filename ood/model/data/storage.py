"""The disk usage of an app."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.model.data.backups import AppBackup


class SpaceUse(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The disk space that an app uses for one kind of content.

    :ivar kind: ``data``, ``directory`` (its ``cwd``), ``databases``, ``releases``,
        ``snapshots``, ``caches`` or ``logs``.
    :ivar bytes: a file with several hard links counts once.
    :ivar largest: bytes of its largest directories by path, or of its databases by engine. For
        releases, these are directories of the current one.
    """

    kind: str
    bytes: int
    largest: Mapping[str, int] = {}


class LastBackup(msgspec.Struct, frozen=True, kw_only=True):
    """The state of an app's backups, without the texts of errors.

    :ivar backup: null if backups don't cover the app.
    """

    backup: AppBackup | None = None


class AppStorage(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's disk usage, and its backup.

    :ivar measured: when ``uses`` were measured, as RFC 3339 in UTC; null before the first time.
    :ivar measuring: whether newer figures are on their way.
    :ivar error: what the last measurement couldn't cover, and why.
    :ivar backup: null if backups don't cover the app.
    """

    uses: tuple[SpaceUse, ...] = ()
    measured: str | None = None
    measuring: bool = False
    error: str = ""
    backup: AppBackup | None = None
