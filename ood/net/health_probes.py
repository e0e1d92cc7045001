"""Health probes, used by the process monitor, the proxy and the balancer."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from typing import Generic, TypeVar

from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.handshake import Handshake
from ood.interfaces import BackendConnection
from ood.net.stream import Stream

HEALTHY = range(200, 400)
"""Statuses that count as healthy by default."""
HEAD_BYTES_MAX = 4096
"""Maximum bytes up to the end of the status line; a server that sends more isn't speaking HTTP."""
INTERIM_MAX, INTERIM_BYTES_MAX = 8, 1 << 16
"""The same for interim responses, which are read again whenever more arrives."""
MONITORS = (
    *("uptimerobot", "uptime-kuma", "betteruptime", "better uptime", "better stack", "pingdom"),
    *("statuscake", "site24x7", "hetrixtools", "updown.io", "freshping", "checkly", "uptime.com"),
    *("nodeping", "newrelicpinger", "datadog", "blackbox exporter", "blackbox-exporter", "zabbix"),
    *("check_http", "monitoring-plugins", "monit/", "consul health check", "kube-probe"),
    *("elb-healthchecker", "route53-health-check", "googlehc", "googlestackdrivermonitoring"),
    *("load balancer agent", "cloudflare-healthchecks", "cloudflare-traffic-manager"),
)
"""Words in the User-Agent of monitoring programs."""
CHECKS = "|".join(("^ood$", *map(re.escape, MONITORS)))
"""A pattern for these programs' User-Agent, in any case; for JavaScript, too."""
_CHECKS = re.compile(CHECKS.encode("ascii"), re.IGNORECASE)
_AGENT = re.compile(rb"\n[Uu](?i:ser-agent):[ \t]*([^\r\n]*)")
_VISITOR = re.compile(
    rb"\n(?:user-agent:[ \t]*mozilla/|accept:[^\r]*html"
    rb"|(?:sec-fetch-dest|referer|origin|cookie|authorization|upgrade):)",
    re.IGNORECASE,
)
"""Signs of a browser, or of a client with an account."""
_STATUS = re.compile(rb"HTTP/1\.[01] ([1-5][0-9][0-9])[ \r\n]")


PEER = "\r\nX-Ood-Peer: 127.0.0.1 1 80"
"""Makes the preload module report a client address on a pipe: rate limiters fail without one."""
SECURE_PEER = "\r\nX-Ood-Peer: 127.0.0.1 1 443 https"
SECURE_PROXY = "\r\nX-Forwarded-Proto: https"


def health_request(
    path: str,
    host: str,
    *,
    piped: bool = False,
    secure: bool = False,
    cookie: str = "",
    accept: str = "",
) -> bytes:
    """Encode the HTTP GET request for a health check.

    :param secure: whether the app should take it for a request over HTTPS.
    :param accept: the header fields that say which responses are welcome; by default any type.
    """
    accept = accept or "Accept: */*"
    fields = f"Host: {host}\r\nUser-Agent: ood\r\n{accept}\r\nConnection: close"
    if cookie:
        fields += f"\r\nCookie: {cookie}"
    if secure:
        fields += SECURE_PEER if piped else SECURE_PROXY
    elif piped:
        fields += PEER
    return f"GET {path} HTTP/1.1\r\n{fields}\r\n\r\n".encode("latin-1")


def without_query(path: str) -> str:
    """Mask a path's query, which may hold a token, for messages that read-only users see."""
    shown, mark, _ = path.partition("?")
    return f"{shown}?***" if mark else shown


def is_monitoring_request(
    method: bytes, target: bytes, fields: bytes, health_path: str | None
) -> bool:
    """Whether a request comes from a monitoring program, not from a visitor.

    ``idle.cjs`` decides the same in a worker.

    :param fields: the request's fields, each with its line end.
    :param health_path: the app's ``healthPath``. It may be one of its pages, and ``/`` always is.
    """
    if method not in (b"GET", b"HEAD"):
        return False
    if (
        health_path not in (None, "/")
        and health_path in (target.decode("latin-1"), target.partition(b"?")[0].decode("latin-1"))
        and _VISITOR.search(b"\n" + fields) is None
    ):
        return True
    agent = _AGENT.search(b"\n" + fields)
    return agent is not None and _CHECKS.search(agent[1]) is not None


def read_status(answer: bytes) -> int | None:
    """Return a response's status, None if it is incomplete, 0 if it isn't HTTP."""
    is_long = len(answer) > INTERIM_BYTES_MAX
    for _interim in range(INTERIM_MAX + 1):
        line, newline, _ = answer.partition(b"\n")
        if not newline:
            return 0 if len(answer) > HEAD_BYTES_MAX else None
        found = _STATUS.match(line + b"\n")
        status = int(found[1]) if found else 0
        if not 100 <= status < 200:
            return status
        # an interim answer, such as 103 Early Hints: the real one follows its head
        _, end, answer = answer.partition(b"\r\n\r\n")
        if not end:
            return 0 if is_long else None
    return 0


Answer = TypeVar("Answer")


class NoAnswerError(Exception):
    """The server did not answer a health probe.

    :ivar reached: the connection was established, but ended too early.
    :ivar error: the error of the system or the TLS handshake.
    """

    def __init__(self, error: OSError | None, *, reached: bool) -> None:
        super().__init__("it closed the connection without a response")
        self.error = error
        self.reached = reached


class Probe(Stream, Generic[Answer]):
    """Sends a request, and closes the connection as soon as the answer is known.

    :param sock: a stream socket that connects or is connected, or a connected datagram socket.
    :param payload: data to send, which may be empty.
    :param read: returns the answer from all data received so far, None while it is incomplete. It
        is first called with no data: the connection itself may be a sufficient answer.
    :param connecting: whether the connection isn't established yet.
    :ivar answer: fires with the answer, or fails with :class:`NoAnswerError`; cancelling it closes
        the connection.
    """

    __slots__ = ("_data", "_handshake", "_payload", "_read", "answer")

    def __init__(
        self,
        reactor: IReactorFDSet,
        sock: socket.socket,
        payload: bytes,
        read: Callable[[bytes], Answer | None],
        *,
        connecting: bool = True,
        handshake: Handshake | None = None,
    ) -> None:
        self._payload = payload
        self._data = b""
        self._handshake = handshake
        self._read = read
        self.answer: Deferred[Answer] = Deferred(lambda _: self.close())
        super().__init__(reactor, sock, connecting=connecting, handshake=handshake)
        if not connecting:
            self.connected()

    def connected(self) -> None:
        self.resume_reading()
        self.write(self._payload)
        self._parse()

    def received(self, data: bytes) -> None:
        self._data += data
        self._parse()

    def _parse(self) -> None:
        found = self._read(self._data)
        if found is None or self.answer.called:
            return
        if self._handshake is not None and self._data:
            self._handshake.keep()
        self.close()
        self.answer.callback(found)

    def ended(self) -> None:
        self.close()
        self._fail_with(None, reached=True)

    def failed(self) -> None:
        self._fail_with(self.error, reached=not self.connecting)

    def _fail_with(self, error: OSError | None, *, reached: bool) -> None:
        if not self.answer.called:
            self.answer.errback(NoAnswerError(error, reached=reached))


def probe_status(
    reactor: IReactorFDSet,
    sock: socket.socket,
    path: str,
    host: str,
    *,
    connecting: bool = True,
    handshake: Handshake | None = None,
) -> Probe[int]:
    """Request ``path`` over HTTP; the answer is the status, 0 if it isn't HTTP.

    :param connecting: false for a pipe into a worker.
    """
    payload = health_request(path, host, piped=not connecting)
    return Probe(reactor, sock, payload, read_status, connecting=connecting, handshake=handshake)


async def ask_status(
    reactor: IReactorFDSet,
    clock: IReactorTime,
    connection: BackendConnection | None,
    host: str,
    path: str,
    *,
    seconds: float,
) -> int | None:
    """Request ``path`` from an app; return the status, 0 if it isn't HTTP, None without one."""
    if connection is None:
        return None
    probe = probe_status(reactor, connection.sock, path, host, connecting=not connection.pipe)
    try:
        return await probe.answer.addTimeout(seconds, clock)
    except (NoAnswerError, TimeoutError):
        return None


def describe_status(status: int | None) -> str:
    """Describe a health check's status as a phrase, such as "returned 503"."""
    if status is None:
        return "got no response"
    return f"returned {status}" if status else "got a response that is not HTTP"
