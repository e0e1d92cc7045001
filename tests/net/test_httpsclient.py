"""The HTTPS client's URL escaping and response body handling."""

from __future__ import annotations

import socket

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionLost
from twisted.internet.ssl import optionsForClientTLS
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.client import ResponseDone

from ood.net.httpsclient import HttpsConnections, escape_url
from ood.net.responses import TooLongError, read_whole_body, receive_body


class Response:
    """A fake response whose body the test delivers."""

    def __init__(self) -> None:
        self.transport = StringTransport()

    def deliverBody(self, body) -> None:
        self.body = body
        body.makeConnection(self.transport)

    def end(self, error: Exception) -> None:
        self.body.connectionLost(Failure(error))


class UrlTests(SynchronousTestCase):
    def test_host_names_and_paths_are_encoded_but_addresses_are_not(self) -> None:
        """IPv4 and IPv6 addresses are unchanged; host names and paths are encoded."""
        for url, escaped in (
            ("https://[fd00::1]:2018/ä?b=c", "https://[fd00::1]:2018/%C3%A4?b=c"),
            ("http://10.0.0.1/", "http://10.0.0.1/"),
            ("https://köln.example/a b", "https://xn--kln-sna.example/a%20b"),
        ):
            self.assertEqual(escape_url(url), escaped)


class ClosingTests(SynchronousTestCase):
    def test_connection_that_opens_meanwhile_is_aborted_too(self) -> None:
        reactor, transports = MemoryReactorClock(), []

        class Endpoint:
            def connect(self, factory) -> Deferred:
                transport = StringTransport()
                transport.getHandle, transport.setTcpNoDelay = lambda: handle, lambda _: None
                transports.append((transport, factory.buildProtocol(None)))
                return Deferred()

        handle = socket.socket()
        self.addCleanup(handle.close)
        connections = HttpsConnections(
            reactor,
            lambda host, _: (Endpoint(), optionsForClientTLS(host)),
            kept=1,
            kept_seconds=1,
        )
        for _ in range(2):
            connections.request("GET", "https://etcd.example/watch", {})
        (first, open_one), (second, opening) = transports
        open_one.makeConnection(first)
        closed = Deferred.fromCoroutine(connections.close())
        opening.makeConnection(second)
        for transport, connection in transports:
            self.assertTrue(transport.disconnected)
            self.assertNoResult(closed)
            connection.connectionLost(Failure(ConnectionLost()))
        self.successResultOf(closed)


class BodyTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.response = Response()

    def test_body_up_to_the_limit_is_returned_when_complete(self) -> None:
        whole = Deferred.fromCoroutine(read_whole_body(self.response, 100))
        self.response.body.dataReceived(b"x" * 99)
        self.response.body.dataReceived(b"y")
        self.assertNoResult(whole)
        self.response.end(ResponseDone())
        self.assertEqual(self.successResultOf(whole), b"x" * 99 + b"y")

    def test_body_over_the_limit_fails_and_closes_its_connection(self) -> None:
        whole = Deferred.fromCoroutine(read_whole_body(self.response, 100))
        self.response.body.dataReceived(b"x" * 101)
        self.failureResultOf(whole, TooLongError)
        self.assertTrue(self.response.transport.disconnecting)

    def test_lost_connection_fails_the_body(self) -> None:
        whole = Deferred.fromCoroutine(read_whole_body(self.response, 100))
        self.response.body.dataReceived(b"x")
        self.response.end(ConnectionLost())
        self.failureResultOf(whole, ConnectionLost)

    def test_transport_is_paused_while_the_receiver_is_busy(self) -> None:
        """While the receiver is busy, the transport is paused and later pieces are queued."""
        pieces, busy = [], [Deferred(), None]

        def received(piece: bytes) -> Deferred | None:
            pieces.append(piece)
            return busy.pop(0)

        first = busy[0]
        ended = Deferred.fromCoroutine(receive_body(self.response, received))
        self.response.body.dataReceived(b"1")
        self.assertEqual(self.response.transport.producerState, "paused")
        self.response.body.dataReceived(b"2")
        self.assertEqual(pieces, [b"1"])
        first.callback(None)
        self.assertEqual(pieces, [b"1", b"2"])
        self.assertEqual(self.response.transport.producerState, "producing")
        self.response.end(ResponseDone())
        self.successResultOf(ended)
