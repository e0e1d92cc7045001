"""The kernel's inotify, which reports changes in directories.

Twisted's wrapper hides errors when a directory is added, ignores lost events, and follows symbolic
links.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Callable
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorFDSet, IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

ATTRIB = 0x4
CLOSE_WRITE = 0x8
MOVED_FROM = 0x40
MOVED_TO = 0x80
CREATE = 0x100
DELETE = 0x200
OVERFLOW = 0x4000
IGNORED = 0x8000
ONLY_DIRECTORIES = 0x0100_0000
DONT_FOLLOW = 0x0200_0000
ADD_TO_MASK = 0x2000_0000
IS_DIRECTORY = 0x4000_0000

APPEARED = CREATE | MOVED_TO
CHANGED = APPEARED | CLOSE_WRITE | MOVED_FROM | DELETE
READ_BYTES = 65_536
READS_PER_TURN = 4
"""Reads in one turn of the reactor: a busy build must not block requests."""
READS_MAX = 80
"""Reads that empty a full queue: the kernel's default is 16384 events of up to 272 bytes."""

_HEADER = struct.Struct("iIII")
_LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class InotifyEvent:
    """A change to the file ``name`` in a watched directory.

    :ivar watch: the directory's watch descriptor; -1 if events were lost.
    :ivar mask: the kind of change, as inotify's ``IN_*`` bits.
    """

    watch: int
    mask: int
    name: str


@implementer(IReadDescriptor)
class Inotify:
    """Watches directories for changes, through one inotify descriptor.

    :param reactor: reads the events as they come; with None, the owner calls :meth:`read_all`.
    :param on_event: called with each event.
    :raises OSError: there are too many instances (EMFILE) or descriptors.
    """

    def __init__(
        self, reactor: IReactorFDSet | None, on_event: Callable[[InotifyEvent], None]
    ) -> None:
        self._reactor = reactor
        self._on_event = on_event
        self._fd = _checked(_LIBC.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        if reactor is not None:
            reactor.addReader(self)

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "inotify"

    def add(self, directory: str, events: int, *, follow: bool) -> int:
        """Watch ``directory``; return its number, which stays the same if it is watched already.

        :param events: events to report, in addition to earlier ones.
        :raises OSError: that failed; ENOSPC: the user has too many watches.
        """
        mask = events | ADD_TO_MASK | ONLY_DIRECTORIES | (0 if follow else DONT_FOLLOW)
        return _checked(_LIBC.inotify_add_watch(self._fd, os.fsencode(directory), mask))

    def remove(self, watch: int) -> None:
        """Stop watching a directory, which may be gone already."""
        _LIBC.inotify_rm_watch(self._fd, watch)

    def doRead(self) -> None:
        self._read(READS_PER_TURN)

    def read_all(self) -> None:
        self._read(READS_MAX)

    def _read(self, times: int) -> None:
        for _ in range(times):
            if self._fd < 0:
                return  # a callback has closed this
            try:
                data = os.read(self._fd, READ_BYTES)
            except OSError:
                return
            self._dispatch(data)

    def _dispatch(self, data: bytes) -> None:
        offset = 0
        while offset < len(data) and self._fd >= 0:
            watch, mask, _, length = _HEADER.unpack_from(data, offset)
            offset += _HEADER.size
            name = os.fsdecode(data[offset : offset + length].rstrip(b"\0"))
            offset += length
            self._on_event(InotifyEvent(watch, mask, name))

    def connectionLost(self, reason: Failure) -> None:  # noqa: ARG002 - the reactor's signature
        self.close()

    def close(self) -> None:
        if self._fd >= 0:
            if self._reactor is not None:
                self._reactor.removeReader(self)
            os.close(self._fd)
            self._fd = -1


class SharedInotify:
    """One inotify instance for many subscribers, because a user may have only 128 by default."""

    def __init__(self, reactor: IReactorFDSet) -> None:
        self._reactor = reactor
        self._inotify: Inotify | None = None
        self._subscribers: dict[int, set[Subscription]] = {}

    def subscribe(self, on_event: Callable[[InotifyEvent], None]) -> Subscription:
        return Subscription(self, on_event)

    def add(self, subscriber: Subscription, directory: str, events: int, *, follow: bool) -> int:
        self._inotify = self._inotify or Inotify(self._reactor, self._dispatch)
        watch = self._inotify.add(directory, events, follow=follow)
        self._subscribers.setdefault(watch, set()).add(subscriber)
        return watch

    def remove(self, subscriber: Subscription, watch: int) -> None:
        others = self._subscribers.get(watch, set())
        others.discard(subscriber)
        if not others and self._inotify is not None:
            self._subscribers.pop(watch, None)
            self._inotify.remove(watch)

    def close(self) -> None:
        if self._inotify is not None:
            self._inotify.close()

    def _dispatch(self, event: InotifyEvent) -> None:
        watches = self._subscribers if event.mask & OVERFLOW else (event.watch,)
        for subscriber in {each for watch in watches for each in self._subscribers.get(watch, ())}:
            subscriber.on_event(event)
        if event.mask & IGNORED:
            self._subscribers.pop(event.watch, None)


class Subscription:
    """A share of a :class:`SharedInotify`, with the methods of an :class:`Inotify`."""

    def __init__(self, shared: SharedInotify, on_event: Callable[[InotifyEvent], None]) -> None:
        self._shared, self._on_event = shared, on_event
        self._watches: set[int] = set()

    def on_event(self, event: InotifyEvent) -> None:
        if event.mask & IGNORED:
            self._watches.discard(event.watch)
        self._on_event(event)

    def add(self, directory: str, events: int, *, follow: bool) -> int:
        watch = self._shared.add(self, directory, events, follow=follow)
        self._watches.add(watch)
        return watch

    def remove(self, watch: int) -> None:
        self._watches.discard(watch)
        self._shared.remove(self, watch)

    def close(self) -> None:
        for watch in [*self._watches]:
            self.remove(watch)


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
