"""What each site must contain, given what was acknowledged. No I/O."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

SHOWN = 4
"""Numbers that a message lists for each store."""
NEWEST_COPIES = 3
"""A printed undo must work while its copy is among this many newest ones."""


class BrokenPromiseError(AssertionError):
    """ood lost data, or said something that isn't so."""


class Entry(NamedTuple):
    """A value that a site holds: a client's write, or the version of an app's code.

    :ivar store: the app and the place, such as ``shop:postgres`` or ``shop:code``.
    :ivar intact: whether it has the content that was written.
    """

    store: str
    number: int
    intact: bool = True


Data = frozenset[Entry]


@dataclass(frozen=True)
class State:
    """Data that a command is to leave in some of a site's stores; the others keep theirs.

    :ivar certain: entries that must be there.
    :ivar possible: entries that may be, because they were written while the state was saved.
    """

    label: str
    stores: frozenset[str] = frozenset()
    certain: Data = frozenset()
    possible: Data = frozenset()

    def only(self, stores: Iterable[str]) -> State:
        return replace(self, stores=frozenset(stores))

    def without(self, store: str) -> State:
        """Return this state with the entries of one store being optional."""
        optional = frozenset(entry for entry in self.certain if entry.store == store)
        return replace(self, certain=self.certain - optional, possible=self.possible | optional)


UNCHANGED = State("every acknowledged write")


@dataclass(frozen=True)
class Observation:
    """A site's data around one step. Writes that were never acknowledged are left out.

    :ivar stores: all of the site's stores.
    :ivar written: the writes that were acknowledged during the step.
    """

    stores: frozenset[str]
    before: Data
    written: Data
    after: Data

    def differences(self, state: State) -> str:
        """Describe how the data after the step differs from ``state``; "" if it doesn't."""
        kept = {entry for entry in self.before | self.written if entry.store not in state.stores}
        certain = kept | {entry for entry in state.certain if entry.store in state.stores}
        possible = {entry for entry in state.possible if entry.store in state.stores}
        missing, extra = certain - self.after, self.after - certain - possible - self.written
        found = {"missing": missing, "unexpected": extra}
        return "; ".join(f"{kind} {describe(data)}" for kind, data in found.items() if data)

    def expect(self, *states: State) -> list[State]:
        """Return those of ``states`` that the site is in.

        :raises BrokenPromiseError: it is in none.
        """
        if matching := [state for state in states if not self.differences(state)]:
            return matching
        nearest = min(states, key=lambda state: len(self.differences(state)))
        raise BrokenPromiseError(f"expected {nearest.label}: {self.differences(nearest)}")

    @property
    def dropped(self) -> Data:
        return (self.before | self.written) - self.after

    def saved(self, label: str) -> State:
        """Return what a backup, dump or copy holds that was made before the step changed data."""
        return State(label, self.stores, self.before, self.written)

    def saved_late(self, label: str) -> State:
        """Return what a backup holds that was made after the step changed data."""
        return State(label, self.stores, self.after - self.written, self.written)

    def replaced(self, label: str) -> State:
        """Return what an undo of this step must bring back."""
        return State(label, self.stores, self.before | self.dropped, self.written)

    def ignoring_damage(self, store: str) -> Observation:
        """Return this observation as if nothing in ``store`` had changed its content."""

        def healed(data: Data) -> Data:
            return frozenset(
                entry._replace(intact=entry.intact or entry.store == store) for entry in data
            )

        return replace(self, before=healed(self.before), after=healed(self.after))


def describe(data: Iterable[Entry]) -> str:
    numbers = defaultdict(list)
    for entry in sorted(data):
        numbers[entry.store].append(f"{entry.number}{'' if entry.intact else ' damaged'}")
    return ", ".join(
        f"{len(found)} in {store} ({', '.join(found[:SHOWN])}{', ...' * (len(found) > SHOWN)})"
        for store, found in numbers.items()
    )


@dataclass(eq=False)
class Undo:
    """A way back that ood printed: one command, or one for each of a site's apps.

    :ivar states: what it may lead to; they differ in the stores that they replace.
    """

    commands: Sequence[Sequence[str]]
    states: Sequence[State]


@dataclass
class History:
    """The states that a site can be asked to return to.

    :ivar earlier: the state before each command that may have made a copy.
    :ivar _series: the undos of the restores, loads and failed updates since the last good update.
    :ivar _update: the state before the last good update, if no data was replaced since.
    :ivar _failures: the states before consecutive failed updates, up to the first that did damage.
    :ivar _certain: whether the user can know which copies ood has made lately.
    """

    undos: list[Undo] = field(default_factory=list)
    earlier: list[State] = field(default_factory=list)
    _newest: deque[Undo | None] = field(default_factory=lambda: deque(maxlen=NEWEST_COPIES))
    _series: list[Undo | None] = field(default_factory=list)
    _update: State | None = None
    _failures: list[State] = field(default_factory=list)
    _damaged: bool = False
    _certain: bool = True

    def must_work(self, undo: Undo) -> bool:
        """Whether ood has to have kept the copy that ``undo`` names."""
        return undo in self._newest or undo in self._series[:1]

    @property
    def before_update(self) -> list[State]:
        """The states to which ``rollback --data`` may lead; empty if any earlier one will do."""
        if self._certain and self._damaged:
            return [*self._failures]
        return [*self._failures, self._update] if self._certain and self._update else []

    def updated(self, before: State) -> None:
        self._copied(before, None)
        self._series = []
        self._begin(before)

    def failed_update(
        self, before: State, commands: Sequence[Sequence[str]], *, damaged: bool
    ) -> None:
        """Record a failed update, and the commands that it printed to bring the data back."""
        if not self._damaged:
            self._failures.append(before)
        self._damaged |= damaged
        states = [*self._failures] if self._certain else [before, *self.earlier]
        self._copied(before, Undo(commands, states) if commands else None)

    def replaced(self, before: State, undo: Undo | None) -> None:
        """Record a restore, a load or an undo; without ``undo``, it may have made a copy or not."""
        self._copied(before, undo)
        if undo:
            self._begin(None)
        else:
            self.lose_track()

    def lose_track(self) -> None:
        """Accept any earlier state from ``rollback --data``, until the next copy is announced."""
        self._certain = False

    def disk_was_full(self) -> None:
        """Allow that the newest copies were removed to make room."""
        self._newest.clear()
        self.lose_track()

    def copies_are_gone(self) -> None:
        self._newest.clear()
        self._series = [None]
        self.lose_track()

    def _begin(self, update: State | None) -> None:
        self._update, self._failures, self._damaged, self._certain = update, [], False, True

    def _copied(self, before: State, undo: Undo | None) -> None:
        self.earlier.append(before)
        self._newest.append(undo)
        self._series.append(undo)
        if undo:
            self.undos.append(undo)
