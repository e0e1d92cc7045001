"""The result of erasing an app's backups."""

from __future__ import annotations

import msgspec

from ood.errors import Remedy


class Remnant(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Data of an app that is left after an erasure, or that ood couldn't look for."""

    text: str
    remedies: tuple[Remedy, ...] = ()


class Erasure(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """What was erased of an app, and what remains.

    :ivar apps: the app and its components.
    :ivar deleted: whether the app still existed.
    :ivar purged: whether releases, data or logs were removed.
    :ivar backups: the number of backups that were erased.
    :ivar repositories: those that were then found to have none of this server's left.
    :ivar remnants: empty if the erasure is complete.
    """

    apps: tuple[str, ...]
    deleted: bool = False
    purged: bool = False
    backups: int = 0
    repositories: tuple[str, ...] = ()
    remnants: tuple[Remnant, ...] = ()
