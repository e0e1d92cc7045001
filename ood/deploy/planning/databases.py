"""Decides which databases an app gets, and which variables lead it there."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, kw_only=True)
class Provided:
    """The databases that a release will have.

    :ivar engines: of all those that ood manages for it.
    :ivar new: those of them that this deployment creates.
    :ivar env: the variables for them and for its SQLite file, with placeholders.
    :ivar file: the variable by which ood chooses its SQLite file; may be empty.
    :ivar missing: the engines that it seems to need, and won't have.
    :ivar unused: those of ``engines`` that its code or its ``.env`` seems to lead past.
    :ivar is_bypassed: whether that is to another database, which may have data.
    :ivar urls: for each engine that it has or lacks, its variable for the URL, if any.
    :ivar foreign: the same for an SQL database to which only the administrator's variables lead.
    :ivar unreached: why it may miss a new database, and the remedy; explains a failure.
    """

    engines: tuple[str, ...] = ()
    new: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    file: str = ""
    missing: tuple[str, ...] = ()
    unused: tuple[str, ...] = ()
    is_bypassed: bool = False
    urls: Mapping[str, str] = field(default_factory=dict)
    foreign: Mapping[str, str] = field(default_factory=dict)
    unreached: tuple[str, str] | None = None
