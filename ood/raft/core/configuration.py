"""Changes of the membership.

A configuration is in force as soon as its entry is in the log (as in the thesis), not only once
it is applied: a node that campaigns or counts votes then considers every change that it knows of.
Truncating the log reverts it.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable

import msgspec

from ood.raft.core.errors import ChangeError, ChangeInProgressError, CorruptLogError
from ood.raft.core.types import Configuration, Entry, EntryKind

_decoder = msgspec.msgpack.Decoder(Configuration)


def encode(configuration: Configuration) -> bytes:
    return msgspec.msgpack.encode(configuration, order="deterministic")


def decode(data: bytes) -> Configuration:
    try:
        return _decoder.decode(data)
    except msgspec.MsgspecError as error:
        raise CorruptLogError(f"a configuration entry is unreadable: {error}") from error


def target(
    current: Configuration,
    *,
    voters: Iterable[str] | None,
    learners: Iterable[str] | None,
    promote: Iterable[str],
    incarnations: dict[str, str] | None,
) -> Configuration:
    """Return the configuration to propose: the target itself, or the joint step towards it."""
    if current.joint:
        raise ChangeInProgressError("the last change is not finished", "retry when it is")
    wanted = current.voters if voters is None else frozenset(voters)
    new_learners = (current.learners if learners is None else frozenset(learners)) - wanted
    _check(wanted)
    joint = len(wanted ^ current.voters) > 1
    demoted = new_learners & current.voters if joint else frozenset()
    known = {**current.incarnations, **(incarnations or {})}
    members = wanted | new_learners | (current.voters if joint else frozenset())
    return Configuration(
        voters=wanted,
        voters_outgoing=current.voters if joint else frozenset(),
        learners=new_learners - demoted,
        learners_next=demoted,
        promote=frozenset(promote) & new_learners,
        incarnations={name: known[name] for name in sorted(members) if name in known},
    )


def _check(voters: frozenset[str]) -> None:
    if not voters:
        raise ChangeError("a cluster needs at least one voter", "name the voters that stay")
    if "" in voters:
        raise ChangeError("a member's id may not be empty")


def leave_joint(current: Configuration) -> Configuration:
    """Return the configuration that follows a joint one."""
    learners = current.learners | current.learners_next
    members = current.voters | learners
    return Configuration(
        voters=current.voters,
        learners=learners,
        promote=current.promote & learners,
        incarnations={k: v for k, v in current.incarnations.items() if k in members},
    )


class History:
    """The configurations in the log, each with the index of its entry."""

    def __init__(self, index: int, configuration: Configuration) -> None:
        self._indexes = [index]
        self._configurations = [configuration]

    @property
    def index(self) -> int:
        """Index of the current configuration's entry."""
        return self._indexes[-1]

    @property
    def current(self) -> Configuration:
        return self._configurations[-1]

    @property
    def first_incarnations(self) -> tuple[int, Configuration] | None:
        """The first configuration with incarnations, and its index; None if compacted away."""
        if self._configurations[0].incarnations:
            return None
        pairs = zip(self._indexes, self._configurations, strict=True)
        return next((pair for pair in pairs if pair[1].incarnations), None)

    def at(self, index: int) -> Configuration:
        """Return the configuration in force at an index."""
        return self._configurations[max(0, bisect_right(self._indexes, index) - 1)]

    def learn(self, entries: Iterable[Entry]) -> None:
        """Record the configurations in ``entries``, ignoring those already known."""
        # Most entries are commands, whose kind is 0; a comprehension skips them fastest.
        for entry in [entry for entry in entries if entry.kind]:
            if entry.kind is EntryKind.CONFIGURATION and entry.index > self.index:
                self._indexes.append(entry.index)
                self._configurations.append(decode(entry.data))

    def cut(self, index: int) -> None:
        """Drop the configurations from ``index`` on."""
        position = max(1, bisect_left(self._indexes, index))
        del self._indexes[position:], self._configurations[position:]

    def compact(self, index: int) -> None:
        """Drop the configurations that a snapshot at ``index`` covers, except the last."""
        position = bisect_right(self._indexes, index) - 1
        if position > 0:
            del self._indexes[:position], self._configurations[:position]
