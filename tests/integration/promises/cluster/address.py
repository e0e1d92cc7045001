"""Watches the floating address."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.machines import Machine
from tests.support.vrrp import ADDRESS, ANSWER_SECONDS, PORT, has_address

POLL_SECONDS = 0.1


class AddressWatch:
    """Connects to the address continuously, from the client's machine.

    :ivar answers: whether the last attempt succeeded.
    :ivar barred: a machine that must not have the address.
    """

    def __init__(self, client: Machine) -> None:
        self.answers = False
        self.barred: Machine | None = None
        self._client = client
        self._pause_seconds = 0.0
        self._trespassers: set[str] = set()
        self._over = threading.Event()

    @contextmanager
    def watching(self) -> Iterator[None]:
        thread = threading.Thread(target=self._watch)
        thread.start()
        try:
            yield
        finally:
            self._over.set()
            thread.join()

    def longest_pause(self) -> float:
        """Return the longest time without an answer since the last call, in seconds."""
        seconds, self._pause_seconds = self._pause_seconds, 0.0
        return seconds

    def repetitions(self) -> list[str]:
        """Describe which barred machines have had the address since the last call."""
        names, self._trespassers = self._trespassers, set()
        return [f"{name} took the address although it was removed" for name in sorted(names)]

    def _watch(self) -> None:
        silent_since = 0.0
        with self._client.network():
            while not self._over.wait(POLL_SECONDS):
                if self.answers or not silent_since:
                    silent_since = time.monotonic()
                try:
                    socket.create_connection((ADDRESS, PORT), ANSWER_SECONDS).close()
                except OSError:
                    self._pause_seconds = max(self._pause_seconds, time.monotonic() - silent_since)
                    self.answers = False
                else:
                    self.answers = True
                if (barred := self.barred) and has_address(barred, ADDRESS):
                    self._trespassers.add(barred.name)
