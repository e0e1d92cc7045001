"""A client for Node's inspector, which pauses a hanging process and asks for its stack.

The inspector uses JSON over a WebSocket. The data comes from the app's process, so its size is
limited and its format checked.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from ood.model.death import RequestInFlight
from ood.procmon.core.crashreport import requests_in_flight

LISTENING = re.compile(r"Debugger listening on ws://127\.0\.0\.1:(\d{1,5})/([0-9a-f-]{36})")
"""Node's message on stderr when its inspector opens."""
BYTES_MAX = 64 << 20
"""Maximum size of all messages; they include the names of all scripts."""
MESSAGE_BYTES_MAX = 4 << 20
FRAMES_MAX = 30
"""Calls of the stack to keep, innermost first: an endless recursion has thousands."""
NAME_LENGTH_MAX = 200
FLIGHT = "process[Symbol.for('ood.flight')]()"
"""Expression with which the preload module returns the requests in flight."""

_UPGRADE = (
    "GET /{path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nUpgrade: websocket\r\n"
    "Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n"
)
_KEY = "b29kIGFza3Mgd2hlcmUhIQ=="  # sixteen bytes, as the protocol requires; not a secret
_MALFORMED = (ValueError, KeyError, TypeError, AttributeError, RecursionError)
_TEXT_LAST = 0x81
_MASKED = 0x80
_entries = msgspec.json.Decoder(list[tuple[str, str, float]]).decode  # noqa: TID251 - Node's messages


class DevtoolsError(Exception):
    """The peer doesn't follow the protocol of Node's inspector."""


def find_inspector_address(lines: Iterable[str]) -> tuple[int, str] | None:
    """Return the port and path of the last inspector that Node announced in ``lines``."""
    found = [match for match in map(LISTENING.search, lines) if match is not None]
    return (int(found[-1][1]), found[-1][2]) if found else None


def _frame(message: Mapping[str, Any]) -> bytes:
    """Encode a message as a frame; the mask of zeros leaves it unchanged.

    The length always has two bytes, which isn't the shortest encoding; Node accepts it.
    """
    data = json.dumps(message).encode()
    size = bytes((_MASKED | 126, *len(data).to_bytes(2, "big")))
    return bytes((_TEXT_LAST,)) + size + bytes(4) + data


class InspectorSession:
    """A sans-IO client of Node's inspector that pauses a process and reads its stack.

    :ivar stack: the process's stack, innermost call first; once it is known.
    :ivar requests: its requests in flight.
    :ivar finished: whether all answers have arrived.
    """

    def __init__(self, port: int, path: str) -> None:
        self._begin = _UPGRADE.format(port=port, path=path, key=_KEY).encode()
        self._rest = b""
        self._received_bytes = 0
        self._upgraded = False
        self._scripts: dict[str, str] = {}
        self.stack: tuple[str, ...] = ()
        self.requests: tuple[RequestInFlight, ...] = ()
        self.finished = False

    def begin(self) -> bytes:
        """Return the first data to send."""
        return self._begin

    def feed(self, data: bytes) -> bytes:
        """Process received data; return the data to send.

        :raises DevtoolsError: it doesn't come from an inspector, or is too long.
        """
        self._rest += data
        self._received_bytes += len(data)
        if self._received_bytes > BYTES_MAX:
            raise DevtoolsError("it sends too much")
        answers = b""
        if not self._upgraded:
            head, end, rest = self._rest.partition(b"\r\n\r\n")
            if not end:
                return b""
            if not head.startswith(b"HTTP/1.1 101 "):
                raise DevtoolsError("it refused")
            self._upgraded, self._rest = True, rest
            answers = _frame({"id": 1, "method": "Debugger.enable"})
            answers += _frame({"id": 2, "method": "Debugger.pause"})
        while (message := self._next()) is not None:
            answers += self._received(message)
        return answers

    def _next(self) -> bytes | None:
        """Return the next message, None if it is incomplete."""
        rest = self._rest
        if len(rest) < 2:
            return None
        size, start = rest[1] & 0x7F, 2
        if size > 125:
            start = 4 if size == 126 else 10
            size = int.from_bytes(rest[2:start], "big")
        if rest[0] != _TEXT_LAST or rest[1] & _MASKED or size > MESSAGE_BYTES_MAX:
            raise DevtoolsError("it isn't an inspector")
        if len(rest) < start + size:
            return None
        self._rest = rest[start + size :]
        return rest[start : start + size]

    def _received(self, data: bytes) -> bytes:
        try:
            return self._handle(json.loads(data))  # noqa: TID251 - Node's messages
        except (*_MALFORMED, msgspec.MsgspecError) as error:
            raise DevtoolsError(f"it sent invalid data: {error}") from None

    def _handle(self, message: dict[str, Any]) -> bytes:
        match message.get("method"):
            case "Debugger.scriptParsed":
                params = message["params"]
                self._scripts[params["scriptId"]] = params["url"]
            case "Debugger.paused" if not self.stack:
                frames = message["params"]["callFrames"][:FRAMES_MAX]
                self.stack = tuple(self._call(frame) for frame in frames)
                arguments = {"expression": FLIGHT, "returnByValue": True}
                return _frame({"id": 3, "method": "Runtime.evaluate", "params": arguments})
            case None if message.get("id") == 3:
                self.finished = True
                value = message.get("result", {}).get("result", {}).get("value")
                if isinstance(value, str):
                    self.requests = requests_in_flight(_entries(value))
            case _:
                pass  # responses to the first two, and events
        return b""

    def _call(self, frame: dict[str, Any]) -> str:
        """Format a call frame as in Node's stack traces."""
        location = frame["location"]
        url = self._scripts.get(location["scriptId"], "") or "?"
        line, column = location["lineNumber"] + 1, location.get("columnNumber", 0) + 1
        name = frame["functionName"] or "<anonymous>"
        position = f"{url.removeprefix('file://')}:{line}:{column}"
        return f"{name[:NAME_LENGTH_MAX]} ({position[-NAME_LENGTH_MAX:]})"
