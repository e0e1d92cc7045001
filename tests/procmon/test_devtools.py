"""The client for a process's inspector, whose messages are untrusted."""

from __future__ import annotations

import contextlib
import json
import os
import signal
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.internet.protocol import connectionDone
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.core.devtools import (
    FRAMES_MAX,
    DevtoolsError,
    InspectorSession,
    find_inspector_address,
)
from ood.procmon.crashes import stacks
from ood.system import environment

UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"
UUID = "0b6f88dd-36fc-4570-b223-df60fa02fd24"


def frame(message: object) -> bytes:
    data = message if isinstance(message, bytes) else json.dumps(message).encode()
    if len(data) < 126:
        return bytes((0x81, len(data))) + data
    return b"\x81\x7f" + len(data).to_bytes(8, "big") + data


def script(number: str, url: str) -> bytes:
    params = {"scriptId": number, "url": url}
    return frame({"method": "Debugger.scriptParsed", "params": params})


def call(name: str, number: str, line: int) -> dict[str, Any]:
    location = {"scriptId": number, "lineNumber": line, "columnNumber": 4}
    return {"functionName": name, "location": location}


def paused(*calls: dict[str, Any]) -> bytes:
    return frame({"method": "Debugger.paused", "params": {"callFrames": calls}})


def flight(value: object) -> bytes:
    return frame({"id": 3, "result": {"result": {"value": value}}})


class TalkTests(SynchronousTestCase):
    """One inspector session."""

    def session(self) -> InspectorSession:
        return InspectorSession(4711, UUID)

    @given(st.integers(1, 200))
    def test_stack_is_read_however_the_bytes_are_chunked(self, size: int) -> None:
        """The stack is read with its file names, however the bytes are chunked."""
        session = self.session()
        self.assertIn(f"GET /{UUID} HTTP/1.1\r\nHost: 127.0.0.1:4711\r\n".encode(), session.begin())
        data = UPGRADED + script("7", "file:///srv/a.js") + frame({"id": 1, "result": {}})
        data += paused(call("burn", "7", 2), call("", "8", 0))
        sent = b"".join(session.feed(data[at : at + size]) for at in range(0, len(data), size))
        self.assertEqual(session.stack, ("burn (/srv/a.js:3:5)", "<anonymous> (?:1:5)"))
        for method in (b"Debugger.enable", b"Debugger.pause", b"Runtime.evaluate"):
            self.assertEqual(sent.count(b'"' + method + b'"'), 1)
        self.assertFalse(session.finished)
        session.feed(flight('[["GET","/a?b",12]]'))
        self.assertEqual([one.path for one in session.requests], ["/a"])
        self.assertTrue(session.finished)

    def test_session_finishes_with_just_the_stack_without_a_guard(self) -> None:
        """Without a guard to report the requests, the session finishes with just the stack."""
        session = self.session()
        session.feed(UPGRADED + paused(call("f", "1", 0)) + flight(None))
        self.assertTrue(session.finished)
        self.assertEqual(session.requests, ())

    def test_deep_stack_is_cut_to_its_innermost_frames(self) -> None:
        session = self.session()
        session.feed(UPGRADED + paused(*(call("f", "1", line) for line in range(900))))
        self.assertEqual(session.stack, tuple(f"f (?:{n + 1}:5)" for n in range(FRAMES_MAX)))

    def test_other_protocols_raise_devtools_error(self) -> None:
        """Anything that isn't the inspector protocol raises DevtoolsError."""
        for data in (
            b"HTTP/1.1 400 Bad Request\r\n\r\n",
            UPGRADED + b"\x88\x00",
            UPGRADED + b"\x81\x7f" + (1 << 40).to_bytes(8, "big"),
            UPGRADED + frame(b"[]"),
            UPGRADED + frame(b"[" * 100_000),
            UPGRADED + frame({"method": "Debugger.paused", "params": {"callFrames": [1]}}),
            UPGRADED + flight("{}"),
        ):
            with self.assertRaises(DevtoolsError):
                self.session().feed(data)

    @given(st.lists(st.binary(max_size=300)))
    def test_arbitrary_bytes_raise_only_devtools_error(self, pieces: list[bytes]) -> None:
        session = self.session()
        with contextlib.suppress(DevtoolsError):
            for piece in (UPGRADED, *pieces):
                session.feed(piece)

    def test_last_loopback_address_on_stderr_wins(self) -> None:
        """The inspector's address is read from stderr; the last loopback one wins."""
        lines = [f"Debugger listening on ws://127.0.0.1:{port}/{UUID}" for port in (1, 2)]
        self.assertEqual(find_inspector_address(["x", *lines, "For help, see"]), (2, UUID))
        self.assertIsNone(find_inspector_address([f"Debugger listening on ws://10.0.0.1:1/{UUID}"]))


class SilentInspectorTests(SynchronousTestCase):
    """A process that is blocked in a system call never answers."""

    def test_connection_times_out_after_an_earlier_wait_has_timed_out(self) -> None:
        """The connection times out even if the wait for a new address has timed out before."""
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: 0))
        reactor = MemoryReactorClock()
        stderr = [f"Debugger listening on ws://127.0.0.1:9229/{UUID}"]
        looking = stacks.StackInspector(reactor, reactor).capture(os.getpid(), lambda: stderr)
        result = Deferred.fromCoroutine(looking)
        reactor.advance(stacks.TIMEOUT_SECONDS)
        ((_, _, factory, _, _),) = reactor.tcpClients
        protocol, transport = factory.buildProtocol(None), StringTransport()
        protocol.makeConnection(transport)
        reactor.advance(stacks.TIMEOUT_SECONDS)
        self.assertTrue(transport.disconnected)
        protocol.connectionLost(connectionDone)
        self.assertEqual(self.successResultOf(result).stack, ())


class OptionTests(SynchronousTestCase):
    """Inspector options in NODE_OPTIONS."""

    def options(self, own: str = "", *, debugged: bool = False) -> str:
        return environment.with_preload(own, "/guard.cjs", debugged=debugged)

    def test_inspector_address_is_published_only_on_stderr(self) -> None:
        """The inspector's address is published only on stderr, unless the app is being debugged."""
        self.assertIn("--inspect-publish-uid=stderr", self.options("--max-old-space-size=99"))
        self.assertNotIn("publish", self.options("--inspect=9300"))
        self.assertNotIn("publish", self.options(debugged=True))
