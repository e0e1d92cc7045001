"""Collects the events of all machines on one bus."""

from __future__ import annotations

from functools import partial

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.cluster.features.view.fanout import FanoutClient, StreamFollower
from ood.common.background import BackgroundService
from ood.events.bus import KINDS, Event, EventBus

LAST_EVENTS = 200
"""Past events to request whenever a machine's stream begins."""
COMMON = "configured"
"""The event that every machine reports when the shared configuration changes. Only one copy is
forwarded, without a machine name.
"""
DATA = b"data: "


class ClusterEvents(BackgroundService):
    """Merges the event streams of all machines into one bus.

    :param here: this machine's events.
    :ivar bus: all events; their data includes the machine.
    """

    def __init__(self, here: EventBus, others: FanoutClient, clock: IReactorTime) -> None:
        super().__init__()
        self.bus = EventBus()
        self._others = others
        self._clock = clock
        self._followed: set[str] = set()
        self._last: dict[str, tuple[str, int]] = {}
        self.on_stop(here.subscribe(partial(self._publish, others.me)))

    def startService(self) -> None:
        """Follow the other machines, including new ones."""
        self.running = True
        self.on_stop(self._others.subscribe(self._machines_changed))
        self._machines_changed()

    def _machines_changed(self) -> None:
        for name in {*self._others.names()} - self._followed:
            self._followed.add(name)
            self._background.run(f"the events of {name}", self._follow(name))

    async def _follow(self, name: str) -> None:
        kinds = ",".join(kind for kind in KINDS if kind != COMMON)
        path = f"/events?kinds={kinds}&last={LAST_EVENTS}"
        received = partial(self._received, name)
        try:
            await StreamFollower(self._others, self._clock, name, path, received).run()
        finally:
            self._followed.discard(name)

    def _received(self, name: str, line: bytes) -> None:
        """Publish an event from another machine's stream, unless a reconnection repeated it."""
        if not line.startswith(DATA):
            return
        event = msgspec.json.decode(line.removeprefix(DATA), type=Event)  # noqa: TID251 - of ood
        position = (event.time, event.id)
        if event.kind in KINDS and position > self._last.get(name, ("", 0)):
            self._last[name] = position
            self._publish(name, event)

    def _publish(self, name: str, event: Event) -> None:
        where = {} if event.kind == COMMON else {"machine": name}
        self.bus.repeat(msgspec.structs.replace(event, data={**event.data, **where}))
