"""Connection caps and slow bodies against the whole service, with lowered limits."""

from __future__ import annotations

import socket
import sys
import threading
from collections.abc import Mapping

from tests.integration.proxy.test_attacks import AttacksTestCase
from tests.support.ood import RunningOod, wait_until
from tests.support.readable import readable

HEAD = b"POST / HTTP/1.1\r\nHost: proxied.localhost\r\nContent-Length: %d\r\n\r\n"
CAP = 300
OF_EACH_CLIENT = 200
LONG_SECONDS = 60
START = """
import sys
from importlib import import_module
from twisted.scripts.twistd import run
for word in sys.argv.pop(1).split():
    name, value = word.split('=')
    module, _, name = name.rpartition('.')
    assert hasattr(import_module(module), name), word
    setattr(import_module(module), name, int(value))
run()
"""


class LimitedOod(RunningOod):
    """The service with some limits overridden.

    :param limits: values by the constant's dotted name.
    """

    def __init__(self, limits: Mapping[str, int]) -> None:
        super().__init__()
        self._limits = " ".join(f"{name}={value}" for name, value in limits.items())

    def command(self) -> list[str]:
        _, _, *options = super().command()
        return [sys.executable, "-c", START, self._limits, *options]


class CapTests(AttacksTestCase):
    def make_service(self) -> RunningOod:
        return LimitedOod(
            {"ood.proxy.limits.PENDING_MAX": CAP, "ood.proxy.limits.HEAD_DEADLINE_SECONDS": 3600}
        )

    def test_only_the_oldest_connections_are_closed_above_the_cap(self) -> None:
        """Above the cap on connections without a request, only the oldest ones are closed."""
        socks = [
            self.connect(b"GET / HTTP/1.1\r\n", f"127.0.2.{1 + number // OF_EACH_CLIENT}")
            for number in range(2 * OF_EACH_CLIENT)
        ]
        over = 2 * OF_EACH_CLIENT - CAP
        gone: set[socket.socket] = set()

        def enough() -> bool:
            gone.update(readable(one for one in socks if one not in gone))
            return len(gone) >= over

        wait_until(enough, "the oldest ones are gone", LONG_SECONDS)
        for _ in range(5):
            self.served()
        enough()
        self.assertEqual(gone, set(socks[: len(gone)]))
        self.assertLess(len(gone), over + 50)
        for sock in socks[-10:]:
            sock.settimeout(LONG_SECONDS)
            sock.sendall(b"Host: proxied.localhost\r\n\r\n")
            self.assertTrue(sock.recv(4096).startswith(b"HTTP/1.1 200 "))


class BodyTests(AttacksTestCase):
    def make_service(self) -> RunningOod:
        return LimitedOod(
            {"ood.proxy.limits.BODY_IDLE_SECONDS": 4, "ood.proxy.core.minrate.WINDOW_SECONDS": 4}
        )

    def answer(self, sock: socket.socket, drip: bytes) -> bytes:
        """Send ``drip`` periodically until a response arrives; return the response."""
        pause = threading.Event()
        for _ in range(LONG_SECONDS * 5):
            if readable([sock]):
                return sock.recv(65536)
            if drip:
                sock.sendall(drip)
            self.served()
            pause.wait(0.2)
        raise AssertionError("no answer")

    def test_stalled_or_trickling_body_gets_408(self) -> None:
        """A stalled or trickling request body gets 408; a complete one gets 200."""
        for drip in (b"", b"x"):
            sock = self.connect(HEAD % 1_000_000 + b"begun")
            self.assertEqual(b"HTTP/1.1 408 ", self.answer(sock, drip)[:13])
        self.assertEqual(b"HTTP/1.1 200 ", self.answer(self.connect(HEAD % 9 + b"x" * 9), b"")[:13])
