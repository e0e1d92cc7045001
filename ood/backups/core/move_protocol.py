"""The protocol of moving an app to another server, over SSH or inside a cluster.

Each side stores its phase before it carries out the effect of a transition, and every effect can be
repeated. A side that restarts, or loses the command, therefore only has to handle ``FAILURE``.

The one commit point is the source's storing ``LEAVING``. Before it, the destination admits no
visitor and runs no job; after it, the source never resumes the app.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class Phase(Enum):
    """How far one side of a move has come. The values are stored."""

    SENDING = "sending"
    PAUSED = "paused"
    LEAVING = "leaving"
    LEFT = "left"
    """The source has given the app up, but doesn't know whether the destination runs it."""
    MOVED = "moved"
    RESUMING = "resuming"
    STAYED = "stayed"

    RECEIVING = "receiving"
    READY = "ready"
    """The destination has the app, and keeps it closed until it learns the source's decision."""
    ADMITTING = "admitting"
    ARRIVED = "arrived"
    DISCARDING = "discarding"
    DISCARDED = "discarded"


class Event(Enum):
    PAUSE = auto()
    """The destination has tested the first copy."""
    LOADED = auto()
    """The destination has the last copy, and the app works there."""
    COMMIT = auto()
    """The destination is ``READY``."""
    FAILURE = auto()
    """A step has failed, the command is gone, or this server has restarted."""
    DONE = auto()
    """The last effect is complete."""
    SOURCE_LEFT = auto()
    SOURCE_STAYED = auto()
    DESTINATION_ADMITTED = auto()
    CLAIM = auto()
    """The administrator wants the app here, and accepts that the other server may run it too."""


class Effect(Enum):
    HOLD = auto()
    FORWARD = auto()
    RESUME = auto()
    ADMIT = auto()
    DISCARD = auto()
    ASK = auto()


TRANSITIONS: Final[Mapping[tuple[Phase, Event], tuple[Phase, Effect | None]]] = {
    # The source.
    (Phase.SENDING, Event.PAUSE): (Phase.PAUSED, Effect.HOLD),
    (Phase.SENDING, Event.FAILURE): (Phase.RESUMING, Effect.RESUME),
    (Phase.PAUSED, Event.FAILURE): (Phase.RESUMING, Effect.RESUME),
    (Phase.PAUSED, Event.COMMIT): (Phase.LEAVING, Effect.FORWARD),
    (Phase.LEAVING, Event.FAILURE): (Phase.LEAVING, Effect.FORWARD),
    (Phase.LEAVING, Event.DONE): (Phase.LEFT, None),
    (Phase.LEFT, Event.FAILURE): (Phase.LEFT, Effect.ASK),
    (Phase.LEFT, Event.DESTINATION_ADMITTED): (Phase.MOVED, None),
    (Phase.LEFT, Event.CLAIM): (Phase.STAYED, None),
    (Phase.MOVED, Event.CLAIM): (Phase.STAYED, None),
    (Phase.RESUMING, Event.FAILURE): (Phase.RESUMING, Effect.RESUME),
    (Phase.RESUMING, Event.DONE): (Phase.STAYED, None),
    # The destination.
    (Phase.RECEIVING, Event.LOADED): (Phase.READY, None),
    (Phase.RECEIVING, Event.FAILURE): (Phase.DISCARDING, Effect.DISCARD),
    (Phase.RECEIVING, Event.SOURCE_STAYED): (Phase.DISCARDING, Effect.DISCARD),
    (Phase.READY, Event.FAILURE): (Phase.READY, Effect.ASK),
    (Phase.READY, Event.SOURCE_LEFT): (Phase.ADMITTING, Effect.ADMIT),
    (Phase.READY, Event.SOURCE_STAYED): (Phase.DISCARDING, Effect.DISCARD),
    (Phase.READY, Event.CLAIM): (Phase.ADMITTING, Effect.ADMIT),
    (Phase.ADMITTING, Event.FAILURE): (Phase.ADMITTING, Effect.ADMIT),
    (Phase.ADMITTING, Event.DONE): (Phase.ARRIVED, None),
    (Phase.DISCARDING, Event.FAILURE): (Phase.DISCARDING, Effect.DISCARD),
    (Phase.DISCARDING, Event.DONE): (Phase.DISCARDED, None),
}
"""The next phase and its effect. An event without an entry changes nothing."""

NEWS: Final[Mapping[Phase | None, Event]] = {
    **dict.fromkeys((Phase.LEAVING, Phase.LEFT, Phase.MOVED), Event.SOURCE_LEFT),
    **dict.fromkeys((Phase.RESUMING, Phase.STAYED), Event.SOURCE_STAYED),
    **dict.fromkeys((Phase.ADMITTING, Phase.ARRIVED), Event.DESTINATION_ADMITTED),
}
"""The event for a side that learns the other's phase, however late."""

UNFINISHED: Final = frozenset(phase for phase, event in TRANSITIONS if event is Event.FAILURE)
DESTINATION: Final = frozenset(
    {Phase.RECEIVING, Phase.READY, Phase.ADMITTING, Phase.ARRIVED}
    | {Phase.DISCARDING, Phase.DISCARDED}
)
CLOSED: Final = frozenset(
    {Phase.PAUSED, Phase.LEAVING, Phase.LEFT, Phase.MOVED}
    | {Phase.RECEIVING, Phase.READY, Phase.DISCARDING}
)
"""The phases in which a side's copy must neither serve visitors nor run jobs."""


class MoveParty(ABC):
    """One side of a move. A transport supplies its storage and its effects."""

    @property
    @abstractmethod
    def phase(self) -> Phase | None:
        """The stored phase; None without a move."""

    @abstractmethod
    async def store(self, phase: Phase) -> None:
        """Store the phase durably, or raise an error."""

    @abstractmethod
    async def perform(self, effect: Effect) -> None:
        """Carry out an effect other than ``ASK``, of which any part may have been done before."""

    @abstractmethod
    async def ask(self) -> Phase | None:
        """Return the other side's phase; None if that is unknown."""

    def accepts(self, event: Event | None) -> bool:
        return (self.phase, event) in TRANSITIONS

    async def handle(self, event: Event | None) -> None:
        """Follow the table from an event on, as far as this side can go alone."""
        while event and self.phase and self.accepts(event):
            phase, effect = TRANSITIONS[self.phase, event]
            if phase is not self.phase:
                await self.store(phase)
            if effect is None:
                return
            if effect is Effect.ASK:
                event = NEWS.get(await self.ask())
            else:
                await self.perform(effect)
                event = Event.DONE
