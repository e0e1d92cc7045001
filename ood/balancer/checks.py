"""Health checks of servers: their schedule, and the probes."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.handshake import Handshake
from ood.interfaces import RunCommand
from ood.model.monitoring.health import HealthState
from ood.model.services import Check, Server, Service, wire_bytes
from ood.net.connect import connecting_socket
from ood.net.health_probes import NoAnswerError, Probe, probe_status

Prober = Callable[[Service, Server], Awaitable[str | None]]
"""Probes a server. Returns None if it is alive, otherwise the reason why it isn't."""

ServerId = tuple[str, str]
"""Ids of a service and of a server in it."""

OnHealth = Callable[[str, str, bool, str], None]
"""``on_health(service, server, up, reason)`` is called when a server comes up or goes down."""
ANSWER_BYTES_MAX = 65_536
"""Read limit for a probe: the expected text comes early, and a server may send forever."""
SILENCE_SECONDS = 1.0
"""Time to wait for a "port unreachable" error from a closed UDP port."""
UNTIL_CHECKED = HealthState(checked=True)
"""A new server gets all its retries, so that a restart of ood interrupts nothing."""

Handshakes = Callable[[str], Handshake]
"""Returns the TLS handshake for a server name. As in other balancers, the certificate is not
verified.
"""


@dataclass
class _CheckedServer:
    service: Service
    server: Server
    check: Check
    health: HealthState = UNTIL_CHECKED
    stopped: bool = False


class HealthChecker:
    """Runs the periodic health checks of the load balancer's backend servers."""

    log = Logger()

    def __init__(
        self, clock: IReactorTime, prober: Prober, on_health: OnHealth, changed: Callable[[], None]
    ) -> None:
        self._clock = clock
        self._prober = prober
        self._changed = changed
        self._on_health = on_health
        self._watches: dict[ServerId, _CheckedServer] = {}
        self._background = Background()

    def watch(self, services: Iterable[Service]) -> None:
        """Set the services to watch.

        The state of a server whose check is unchanged is kept.
        """
        wanted = {
            (service.id, server.id): (service, server, service.check)
            for service in services
            if service.check is not None
            for server in service.servers
        }
        for name in [name for name in self._watches if name not in wanted]:
            self._watches.pop(name).stopped = True
        for index, (name, (service, server, check)) in enumerate(wanted.items()):
            known = self._watches.get(name)
            if known is not None and known.check == check:
                known.service, known.server = service, server
                continue
            if known is not None:
                known.stopped = True
            watch = self._watches[name] = _CheckedServer(service, server, check)
            # spread over the interval, so that not all are probed at once
            delay = check.interval * (index / len(wanted))
            self._background.run(f"check of {server.id} for {service.id}", self._run(watch, delay))

    async def _run(self, watch: _CheckedServer, delay: float) -> None:
        await deferLater(self._clock, delay)
        while not watch.stopped:
            failure = await self._probe(watch)
            if not watch.stopped:
                self._record(watch, failure)
                await deferLater(self._clock, watch.check.interval)

    async def _probe(self, watch: _CheckedServer) -> str | None:
        try:
            return await self._prober(watch.service, watch.server)
        except CancelledError:
            raise
        except Exception as error:
            # Catch everything: an error must not stop the probing.
            self.log.failure("A probe of {server} failed", server=watch.server.id)
            return f"the probe failed: {error}"

    def _record(self, watch: _CheckedServer, failure: str | None) -> None:
        before = watch.health
        watch.health = before.after_check(failure, watch.check.retries + 1, watch.check.rise)
        if watch.health.up == before.up:
            return
        self.log.warn(
            "{server} of {service} is {state}{reason}",
            server=watch.server.id,
            service=watch.service.id,
            state="up again" if watch.health.up else "down",
            reason=f": {failure}" if failure else "",
        )
        self._on_health(watch.service.id, watch.server.id, watch.health.up, failure or "")
        self._changed()

    def down(self) -> frozenset[ServerId]:
        return frozenset(name for name, watch in self._watches.items() if not watch.health.up)

    def health(self, service_id: str, server_id: str) -> HealthState | None:
        watch = self._watches.get((service_id, server_id))
        return None if watch is None else watch.health

    def stop(self) -> Deferred[None]:
        """Stop probing; fire when the last probe has ended."""
        for watch in self._watches.values():
            watch.stopped = True
        self._watches.clear()
        return self._background.stop()


async def probe_server(
    reactor: Any,
    clock: IReactorTime,
    service: Service,
    server: Server,
    *,
    handshakes: Handshakes,
    run: RunCommand,
) -> str | None:
    """Run one health check of a backend server; return why it failed, or None."""
    check = service.check
    assert check is not None
    if check.type == "script":
        env = {
            "OOD_SERVICE": service.id,
            "OOD_SERVER_HOST": server.host,
            "OOD_SERVER_PORT": str(server.port),
            "OOD_SERVER_WEIGHT": str(server.weight),
        }
        return await run(check.script, env, b"", check.timeout) or None
    silent = check.type == "udp" and not check.send  # then only a refusal is significant
    seconds = min(check.timeout, SILENCE_SECONDS) if silent else check.timeout
    try:
        return (
            await _send_probe(reactor, check, server, handshakes).addTimeout(seconds, clock) or None
        )
    except TimeoutError:
        if silent:
            return None
        expected = f" with {check.expect}" if check.expect else ""
        return f"no response{expected} within {check.timeout:g} s"
    except NoAnswerError as error:
        return str(error) if error.error is None else _reason(error.error)
    except OSError as error:
        return _reason(error)


def _reason(error: OSError) -> str:
    if error.errno == errno.ECONNREFUSED:
        return "the connection was refused"
    return error.strerror or os.strerror(error.errno or 0)


def _send_probe(
    reactor: Any, check: Check, server: Server, handshakes: Handshakes
) -> Deferred[str]:
    """Send the check's request; fire with the reason for a failure, or an empty string."""
    port = check.port or server.port
    family = socket.AF_INET6 if ":" in server.host else socket.AF_INET
    if check.type not in {"http", "https"}:
        kind = socket.SOCK_DGRAM if check.type == "udp" else socket.SOCK_STREAM
        sock = connecting_socket(family, (server.host, port), kind)
        payload, connecting = wire_bytes(check.send), check.type != "udp"
        return Probe(reactor, sock, payload, _expect_parser(check), connecting=connecting).answer
    handshake = None
    if check.type == "https":
        handshake = handshakes(check.host.partition(":")[0] or server.host)
    host = check.host or (
        f"[{server.host}]:{port}" if family == socket.AF_INET6 else f"{server.host}:{port}"
    )
    sock = connecting_socket(family, (server.host, port))
    status = probe_status(reactor, sock, check.path, host, handshake=handshake).answer
    return status.addCallback(_check_status, *check.status)


def _check_status(status: int, lowest: int, highest: int) -> str:
    if not status:
        return "the response is not HTTP"
    return "" if lowest <= status <= highest else f"status {status}, expected {lowest} to {highest}"


def _expect_parser(check: Check) -> Callable[[bytes], str | None]:
    """Return a function that looks for the expected text; over TCP it may arrive in pieces."""
    expected = wire_bytes(check.expect)
    datagrams = check.type == "udp"
    connection_suffices = not datagrams and not check.send

    def read(data: bytes) -> str | None:
        if expected in data and (data or connection_suffices):
            return ""
        if (datagrams and data) or len(data) > ANSWER_BYTES_MAX:
            return f"the response does not contain {check.expect}"
        return None

    return read
