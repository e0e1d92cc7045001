"""``/api/v1/events``: events and the apps' state as server-sent events.

Each event of the bus goes to every matching client. Once a second, while there are clients, changes
of the apps' state are determined once and sent to all. A client that reconnects sends the id of its
last event and gets those that it missed, or the event ``reset``: read everything again.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import cache

import msgspec
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime

from ood.api.access.view import ResponseFilter, RestrictedView
from ood.api.responses import WebRequest
from ood.api.status_changes import Plain, StatusTracker, change_for_app
from ood.api.streams import ResponseStream
from ood.api.types import EVENT_STREAM_TYPE, STATUS_EVENT
from ood.common.background import Background, collect_in_slices
from ood.common.clock import PeriodicCall
from ood.errors import UnavailableError
from ood.events.bus import Event, EventBus
from ood.interfaces import IController

STREAMS_MAX = 128
"""Maximum number of clients: each keeps a connection and a backlog in memory."""
TICK_SECONDS = 1.0
"""Interval between checks for state changes."""
HEARTBEAT_TICKS = 15
"""Ticks between heartbeats, which detect lost connections and keep tunnels open."""
RETRY_MS = 2000
"""Delay before a browser reconnects."""
HEARTBEAT = b":\n\n"

ReadStates = Callable[[], Awaitable[Iterable[Plain]]]

_encode = msgspec.json.Encoder().encode


@dataclass(frozen=True)
class EventFilter:
    """Selects the events that one client of the event stream receives.

    :ivar kinds: kinds of events, including ``status``; empty means all.
    :ivar app: only events about this app.
    :ivar last: number of past events to start with.
    :ivar seconds: duration of the stream; None: endless.
    :ivar view: the response filter of a client who is no administrator.
    """

    kinds: frozenset[str] = frozenset()
    app: str | None = None
    last: int = 0
    seconds: int | None = None
    view: ResponseFilter | None = None

    def wants(self, kind: str, app: str) -> bool:
        if isinstance(self.view, RestrictedView) and app not in self.view.apps:
            return False
        return (not self.kinds or kind in self.kinds) and self.app in {None, app}

    @property
    def wants_status(self) -> bool:
        """Whether to send the apps' state, too."""
        return not self.kinds or STATUS_EVENT in self.kinds


def encode_event(
    kind: str, data: object, id_: str = "", view: ResponseFilter | None = None
) -> bytes:
    """Encode ``data`` as a server-sent event, filtered through ``view`` if one is given."""
    data = data if view is None else view(data)
    head = f"id: {id_}\n" if id_ else ""
    return f"{head}event: {kind}\ndata: ".encode() + _encode(data) + b"\n\n"


class EventStreams:
    """Broadcasts events and changes of app status to API clients as server-sent events.

    :param read_states: returns the state of all apps; the controller's by default.
    :param extras: returns more data for the state, by name.
    """

    def __init__(
        self,
        controller: IController,
        events: EventBus,
        clock: IReactorTime,
        *,
        read_states: ReadStates | None = None,
        extras: Callable[[], Plain] = dict,
    ) -> None:
        self._controller = controller
        self._read_states = read_states or self._states
        self._extras = extras
        self._events = events
        self._clock = clock
        self._run = secrets.token_hex(4)  # event ids restart with each run of the service
        self._streams: dict[ResponseStream, EventFilter] = {}
        self._sent_state: StatusTracker | None = None
        self._reading = DeferredLock()
        self._background = Background()
        self._ticking = PeriodicCall(clock, TICK_SECONDS, self._tick)
        self._ticks = 0
        self._stopped = False
        self._unsubscribe: Callable[[], None] = lambda: None

    def __len__(self) -> int:
        return len(self._streams)

    def stop(self) -> None:
        self._stopped = True
        for stream in tuple(self._streams):
            stream.finish()

    async def serve(self, request: WebRequest, wanted: EventFilter) -> None:
        """Send events until either side ends the stream.

        :raises OodError: there is no such app, or there are too many clients.
        """
        self._check_capacity()
        if wanted.app is not None:
            self._controller.status(wanted.app)
        stream = ResponseStream(request, EVENT_STREAM_TYPE, bytes)
        state = await self._current_state() if wanted.wants_status else None
        self._check_capacity()
        first = [*self._missed(request.getHeader("last-event-id"), wanted)]
        if state is not None:
            first.append(encode_event(STATUS_EVENT, state.full_state(wanted.app), view=wanted.view))
        self._add(stream, wanted)
        end = None
        if wanted.seconds is not None:
            end = self._clock.callLater(wanted.seconds, stream.finish)
        try:
            stream.start(first)
            await stream.done
        finally:
            if end is not None and end.active():
                end.cancel()
            self._remove(stream)

    def _check_capacity(self) -> None:
        if self._stopped or len(self._streams) >= STREAMS_MAX:
            raise UnavailableError(
                f"there are already {len(self._streams)} event streams", "close one of them"
            )

    def _add(self, stream: ResponseStream, wanted: EventFilter) -> None:
        if not self._streams:
            self._unsubscribe = self._events.subscribe(self._on_event)
            self._ticking.start()
        self._streams[stream] = wanted

    def _remove(self, stream: ResponseStream) -> None:
        del self._streams[stream]
        if self._streams:
            return
        self._unsubscribe()
        self._sent_state = None
        self._ticking.stop()

    def _id(self, number: int) -> str:
        return f"{self._run}.{number}"

    def _message(self, event: Event, view: ResponseFilter | None = None) -> bytes:
        return encode_event(event.kind, event, self._id(event.id), view)

    def _missed(self, last_seen: str | None, wanted: EventFilter) -> Iterable[bytes]:
        """Yield the events that a client has missed."""
        yield f"retry: {RETRY_MS}\n".encode()
        last_id = self._events.last_id
        if last_seen:
            events = self._after(last_seen)
            if events is None:
                yield encode_event("reset", {"lastId": last_id}, self._id(last_id))
        else:
            events = self._events.after(max(last_id - wanted.last, 0))
            events = events if wanted.last else []
        for event in events or ():
            if wanted.wants(event.kind, event.app):
                yield self._message(event, wanted.view)
        yield f"id: {self._id(last_id)}\n\n".encode()

    def _after(self, last_seen: str) -> list[Event] | None:
        run, _, number = last_seen.rpartition(".")
        if run != self._run or not (number.isascii() and number.isdigit() and len(number) < 16):
            return None
        return self._events.after(int(number))

    def _on_event(self, event: Event) -> None:
        encoded = self._message(event)
        for stream, wanted in tuple(self._streams.items()):
            if wanted.wants(event.kind, event.app):
                stream.send(self._message(event, wanted.view) if wanted.view else encoded)

    async def _states(self) -> list[Plain]:
        return await collect_in_slices(
            self._clock, (msgspec.to_builtins(one) for one in self._controller.statuses())
        )

    async def _current_state(self) -> StatusTracker:
        """Return the state last sent to clients, refreshing it for the first client."""
        async with self._reading:
            if self._sent_state is None:
                state = StatusTracker()
                state.update(await self._read_states(), self._extras())
                self._sent_state = state
            return self._sent_state

    def _tick(self) -> None:
        self._ticks += 1
        # Else the machine is slow, and changes are reported a second later.
        if not self._reading.locked:
            self._background.run("reporting the apps' state", self._send_changes())
        if self._ticks % HEARTBEAT_TICKS == 0:
            for stream in tuple(self._streams):
                stream.send(HEARTBEAT)

    async def _send_changes(self) -> None:
        async with self._reading:
            if not any(wanted.wants_status for wanted in self._streams.values()):
                self._sent_state = None
            state = self._sent_state
            change = (
                None if state is None else state.update(await self._read_states(), self._extras())
            )
        if change is None:
            return

        @cache  # once for all clients, and once for each watched app and each view
        def encoded(app: str | None, view: ResponseFilter | None) -> bytes:
            relevant = change if app is None else change_for_app(change, app)
            return encode_event(STATUS_EVENT, relevant, view=view) if relevant else b""

        for stream, wanted in tuple(self._streams.items()):
            if wanted.wants_status and encoded(wanted.app, wanted.view):
                stream.send(encoded(wanted.app, wanted.view))
