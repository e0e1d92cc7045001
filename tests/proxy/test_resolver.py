"""Periodic name resolution for external servers."""

from __future__ import annotations

import socket
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.errors import UnavailableError, WorkerError
from ood.model.http.upstreams import parse_address
from ood.model.monitoring.health import HealthState
from ood.proxy.external import backend
from ood.proxy.external.resolver import SocketAddress, resolve_name
from tests.proxy.external import GET, OK, RemoteTestCase


class Resolver:
    """A resolver whose results the test supplies."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.answers: list[Deferred[tuple[SocketAddress, ...]]] = []

    def resolve_name(self, _: object, place: Any) -> Deferred[tuple[SocketAddress, ...]]:
        self.asked.append(place.host)
        answer: Deferred[tuple[SocketAddress, ...]] = Deferred()
        self.answers.append(answer)
        return answer


class NameTests(RemoteTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.resolver = Resolver()
        self.patch(backend, "resolve_name", self.resolver.resolve_name)

    def found(self, address: str) -> tuple[SocketAddress, ...]:
        host, _, port = address.rpartition(":")
        return (SocketAddress(socket.AF_INET, (host, int(port))),)

    async def test_requests_follow_lookups_and_ignore_failed_ones(self) -> None:
        """Requests wait for the first lookup, follow later ones, and ignore failed ones."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams("api.example:80")
        client = await self.client()
        client.send(GET)
        await self.settle()
        self.assertEqual(["api.example"], self.resolver.asked)
        self.resolver.answers.pop().callback(self.found(first))
        wire = await one.next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        await client.until(b"ok")
        self.advance(30)
        self.resolver.answers.pop().callback(())
        client.send(GET)
        wire = await one.next()
        await wire.until(b"\r\n\r\n")
        wire.send(OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        await client.until(b"ok")
        self.advance(30)
        self.resolver.answers.pop().callback(self.found(second))
        client.send(GET)
        await self.answered(two, client)

    async def test_no_such_name(self) -> None:
        """A name that can't be resolved is reported as the reason the app doesn't start."""
        self.upstreams("api.example:80")
        settled = self.external.when_settled()
        waiting = self.external.when_available()
        self.resolver.answers.pop().callback(())
        error = await self.assertFailure(settled, WorkerError)
        self.assertIn("api.example can't be resolved", str(error))
        await self.assertFailure(waiting, UnavailableError)
        self.advance(30)
        _, address = self.server()
        self.resolver.answers.pop().callback(self.found(address))
        self.assertEqual("online", self.external.status().state)

    async def test_an_address_that_refuses(self) -> None:
        """A server that listens on only one address of its name gets the first request."""
        self.external_apps.checks = False
        server, address = self.server()
        self.upstreams("localhost:80")
        self.resolver.answers.pop().callback(self.found(self.nobody()) + self.found(address))
        client = await self.client()
        client.send(GET)
        await self.eventually(lambda: bool(server.every or client.data))
        self.assertEqual(b"", client.data)
        await self.answered(server, client)

    def test_requests_that_fail_together_move_on_by_one_address(self) -> None:
        """Requests that fail together move on to the next address, and no further."""
        (_, first), (_, second) = self.server(), self.server()
        self.upstreams("api.example:80")
        self.resolver.answers.pop().callback(self.found(first) + self.found(second))
        server = self.external.choose(())
        assert server is not None
        for address in (first, second, first):
            with server.begin() as sock:
                self.assertEqual(self.found(address)[0].where, sock.getpeername())
            server.failed("it can't be reached")
            server.failed("it can't be reached")

    def test_checked_by_another_edge(self) -> None:
        """The result of another edge's checks still counts once the name is resolved here."""
        self.external_apps.checks = False
        self.upstreams("api.example:80", health_interval=1000)
        self.external.update_health(
            "api.example:80", HealthState(False, reason="it responds with 500")
        )
        self.resolver.answers.pop().callback(self.found(self.nobody()))
        self.assertEqual([], self.external.workers())


class ResolvingTests(TestCase):
    async def test_names_are_resolved_by_the_system_in_a_thread(self) -> None:
        found = await resolve_name(reactor, parse_address("localhost:80"))
        self.assertIn(("127.0.0.1", 80), [one.where for one in found])
