"""Visitors who keep writing to the shop through every host."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from itertools import cycle, product
from threading import Event, Thread
from uuid import uuid4

from tests.support.hosts import Host

APP = "shop.example"
STORES = ("orders", "sessions", "uploads")
"""They are in PostgreSQL, Redis and files."""
PAUSE_SECONDS = 0.05
"""Time between requests, whether or not the earlier ones were answered."""
TIMEOUT_SECONDS = 35
"""Longer than ood lets a request wait for the app."""


@dataclass(eq=False)
class Write:
    """A request. All hosts have the same clock.

    :ivar entry: the host that the visitor connected to.
    :ivar host: the one whose app acknowledged it, at the time ``at``; empty if none did.
    """

    store: str
    entry: Host
    id: str = field(default_factory=lambda: uuid4().hex)
    host: str = ""
    at: float = 0
    error: str = ""

    def send(self) -> None:
        try:
            with closing(
                HTTPConnection(self.entry.public_address, timeout=TIMEOUT_SECONDS)
            ) as http:
                http.request("POST", f"/{self.store}/{self.id}", headers={"Host": APP})
                response = http.getresponse()
                body = response.read()
        except (OSError, HTTPException) as error:
            self.error = repr(error)
            return
        if response.status == 200:
            receipt = json.loads(body)
            self.at, self.host = receipt["at"], receipt["host"]
        else:
            self.error = f"{response.status} {body[:200]!r}"


@contextmanager
def visiting(hosts: Sequence[Host]) -> Iterator[list[Write]]:
    """Yield a growing list of writes; after the block, each has its outcome."""
    writes, done = list[Write](), Event()

    def visit() -> None:
        hosts[0].switch.enter()
        with ThreadPoolExecutor(int(TIMEOUT_SECONDS / PAUSE_SECONDS)) as pool:
            for store, host in cycle(product(STORES, hosts)):
                if done.wait(PAUSE_SECONDS):
                    return
                writes.append(Write(store, host))
                pool.submit(writes[-1].send)

    thread = Thread(target=visit)
    thread.start()
    try:
        yield writes
    finally:
        done.set()
        thread.join()
