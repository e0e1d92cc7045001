"""The channel between machines: requests, streams, connections and joining."""

from __future__ import annotations

import socket
from datetime import timedelta
from functools import partial
from typing import Any

import psutil
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred, DeferredList, gatherResults
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest

from ood.api.authentication import Mount
from ood.api.requests import json_body
from ood.api.responses import WebRequest, json_response
from ood.api.router import Route, Router
from ood.api.streams import ResponseStream
from ood.cluster.membership import invitations, join
from ood.cluster.membership.identity import new_key, public_key_pin
from ood.cluster.membership.invitations import JoinToken
from ood.cluster.membership.join import JoinRequest, JoinResponse, request_admission
from ood.common.clock import wall_time
from ood.errors import (
    ConflictError,
    InvalidError,
    NotFoundError,
    OodError,
    Remedy,
    UnavailableError,
)
from ood.model.cluster.members import Machine
from ood.net.httpsclient import SILENT_SECONDS
from tests.cluster.support import ADDRESS, ChannelCase, Member, until
from tests.support.ipv6 import has_ipv6
from tests.support.ports import free_ports
from tests.support.turns import settled


def sockets_of(member: Member) -> list[Any]:
    """Return both ends of each connection to a member's port."""
    return [
        one
        for one in psutil.net_connections("tcp")
        if one.raddr and member.machine.port in (one.laddr.port, one.raddr.port)
    ]


class AskTests(ChannelCase):
    """Requests between members."""

    async def test_member_can_call_the_api_of_another_without_a_token(self) -> None:
        """A member can call another's API without a token, and errors keep their type."""
        one, two = await self.start("one", "two")
        await two.controller.init("shop.example", {"cwd": "/srv/shop"})
        answer = await one.members.ask("two", "GET", "/api/v1/apps/shop.example")
        self.assertEqual(answer["name"], "shop.example")
        error = await self.fails(
            NotFoundError, one.members.ask("two", "GET", "/api/v1/apps/other.example")
        )
        self.assertEqual(error.http_status, 404)
        self.assertTrue(error.hint)
        sent = NotFoundError("no", ("wait", Remedy("look", "ls"))).with_details("it is gone")
        two.controller.failure = sent
        start = one.members.ask("two", "POST", "/api/v1/apps/shop.example/start")
        error = await self.fails(NotFoundError, start)
        self.assertEqual((error.details, error.remedies), (sent.details, sent.remedies))
        error = await self.fails(
            InvalidError, one.members.ask("two", "POST", "/api/v1/apps", {"name": 7})
        )
        self.assertEqual([fault.key for fault in error.faults], ["name"])

    async def test_machine_can_send_requests_to_itself(self) -> None:
        (one,) = await self.start("one")
        self.assertEqual(await one.members.ask("one", "GET", "/api/v1/apps"), {"apps": []})

    async def test_machines_reach_each_other_over_ipv6(self) -> None:
        """Machines reach each other over IPv6, and may join over it."""
        if not has_ipv6():
            raise SkipTest("there is no IPv6 here")
        one = self.make("one", Machine(name="one", address="::1", port=free_ports(1)[0]))
        one.start()
        self.assertEqual(await one.members.ask("one", "GET", "/api/v1/apps"), {"apps": []})
        two = Machine(name="two", address="::1", port=free_ports(1)[0])
        token = await one.invite()
        port = one.machine.port
        await request_admission(
            reactor, one.clock, host="::1", port=port, token=token, machine=two, pin="0" * 64
        )

    async def test_members_can_call_routes_mounted_under_a_topic(self) -> None:
        """Members can call routes mounted under a topic; a topic can be mounted only once."""

        async def checksum(request: WebRequest, app: str) -> bytes:
            return json_response(request, 200, {"app": app, **json_body(request)})

        one, two = await self.start("one", "two")
        two.channel.routes.mount("releases", Router([(Route("PUT", "/{app}"), checksum)]))
        path = "/cluster/releases/shop.example"
        told = await one.members.ask("two", "PUT", path, {"sha256": "abc"})
        self.assertEqual(told, {"app": "shop.example", "sha256": "abc"})
        with self.assertRaises(ValueError):
            two.channel.routes.mount("releases", Router([]))
        error = await self.fails(OodError, one.members.ask("two", "GET", "/cluster/nothing"))
        self.assertEqual(error.code, "no_route")

    async def test_route_that_checks_tokens_itself_receives_the_local_token(self) -> None:
        """A route that checks tokens itself, like the balancer's, receives the local token."""

        async def shown(request: WebRequest) -> bytes:
            return json_response(request, 200, request.getHeader("x-auth-token"))

        one, two = await self.start("one", "two")
        mount = Mount(Router([(Route("GET", "/"), shown)]), "X-AUTH-TOKEN", checks_token=True)
        two.api.root.mounts = {"services": mount}
        self.assertEqual(await one.members.ask("two", "GET", "/services"), two.token)

    async def test_paths_and_queries_arrive_unchanged(self) -> None:
        """Paths and queries arrive unchanged, with unsafe characters percent-encoded."""

        async def shown(request: WebRequest, name: str) -> bytes:
            return json_response(request, 200, [name, request.uri.decode()])

        one, two = await self.start("one", "two")
        two.channel.routes.mount("shown", Router([(Route("GET", "/{name}"), shown)]))
        path = "/cluster/shown/a%20b%25?lines=5&q=%C3%A4+%26&flag="
        self.assertEqual(await one.members.ask("two", "GET", path), ["a b%", path])
        written = "/cluster/shown/\u00e4?q=a b"
        told = ["\u00e4", "/cluster/shown/%C3%A4?q=a%20b"]
        self.assertEqual(await one.members.ask("two", "GET", written), told)

    async def test_sequential_requests_reuse_one_connection(self) -> None:
        """Sequential requests reuse one connection, and concurrent requests all succeed."""
        one, two = await self.start("one", "two")
        for _ in range(5):
            await one.members.ask("two", "GET", "/api/v1/apps")
        self.assertEqual(len(sockets_of(two)), 2)
        asked = [one.members.ask("two", "GET", "/api/v1/apps") for _ in range(20)]
        self.assertEqual(await gatherResults(asked), [{"apps": []}] * 20)

    async def test_both_ends_set_timeouts_to_drop_a_silent_peer(self) -> None:
        """Both ends set TCP timeouts to drop a silent peer, even with data in flight."""
        one, two = await self.start("one", "two")
        await one.members.ask("two", "GET", "/api/v1/apps")
        client, server = sockets_of(two)
        for end in (client, server):
            with socket.fromfd(end.fd, end.family, end.type) as sock:
                option = partial(sock.getsockopt, socket.IPPROTO_TCP)
                self.assertEqual(option(socket.TCP_USER_TIMEOUT), SILENT_SECONDS * 1000)
                self.assertEqual(option(socket.TCP_KEEPIDLE), SILENT_SECONDS // 2)
                self.assertTrue(sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE))

    async def test_stopped_machine_is_named_as_unreachable(self) -> None:
        """A stopped machine is named as unreachable; an unknown one raises NotFoundError."""
        one, two = await self.start("one", "two")
        await one.members.ask("two", "GET", "/api/v1/apps")
        await two.stop()
        error = await self.fails(UnavailableError, one.members.ask("two", "GET", "/api/v1/apps"))
        self.assertIn("two can't be reached: Connection refused", error.message)
        await self.fails(NotFoundError, one.members.ask("three", "GET", "/api/v1/apps"))

    async def test_cancelling_while_connecting_raises_only_cancelled_error(self) -> None:
        """Cancelling a request while it is still connecting raises only CancelledError."""
        one, _ = await self.start("one", "two")
        asking = one.members.ask("two", "GET", "/api/v1/apps")
        asking.cancel()
        await self.fails(CancelledError, asking)

    async def test_abandoned_request_is_also_aborted_on_the_server(self) -> None:
        """A request that times out or is cancelled is also aborted on the server."""
        clock = Clock()
        one = self.make("one", clock=clock)
        one.start()
        (two,) = await self.start("two")
        come: list[object] = []
        gone: list[object] = []

        async def never(request: WebRequest) -> bytes:
            come.append(request)
            _ = request.notifyFinish().addBoth(gone.append)
            return await Deferred()

        two.channel.routes.mount("slow", Router([(Route("GET", "/"), never)]))
        asked = one.members.ask("two", "GET", "/cluster/slow", seconds=7)
        await until(lambda: come)
        clock.advance(7)
        error = await self.fails(UnavailableError, asked)
        self.assertIn("two did not respond within 7 s", error.message)
        asked = one.members.ask("two", "GET", "/cluster/slow")
        await until(lambda: len(come) == 2)
        asked.cancel()
        await self.assertFailure(asked, CancelledError)
        await until(lambda: len(gone) == 2)


class WatchedFollower(ResponseStream):
    was_paused = False

    def pauseProducing(self) -> None:
        self.was_paused = True
        super().pauseProducing()


class ReceiveTests(ChannelCase):
    """Streaming responses."""

    async def _send(self, request: WebRequest) -> bytes:
        """Send numbered lines for as long as the other side reads."""
        self.follower = follower = WatchedFollower(request)
        follower.start(["first"])
        await follower.done
        return b""

    async def _start(self) -> tuple[Member, Member]:
        one, two = await self.start("one", "two")
        two.channel.routes.mount("lines", Router([(Route("GET", "/"), self._send)]))
        return one, two

    async def test_chunks_arrive_as_they_are_sent(self) -> None:
        """Chunks arrive as they are sent, until the sender finishes."""
        one, _ = await self._start()
        got = bytearray()
        received = one.members.receive("two", "/cluster/lines", got.extend)
        await until(lambda: got == b'"first"\n')
        self.follower.send("second")
        await until(lambda: got.endswith(b'"second"\n'))
        self.assertFalse(received.called)
        self.follower.finish()
        await received

    async def test_sender_is_paused_while_the_consumer_is_busy(self) -> None:
        """While the consumer is busy with a chunk, no more arrive and the sender is paused."""
        one, _ = await self._start()
        pieces: list[bytes] = []
        working: list[Deferred[None]] = []

        def take(piece: bytes) -> Deferred[None]:
            pieces.append(piece)
            working.append(Deferred())
            return working[-1]

        received = one.members.receive("two", "/cluster/lines", take)
        await until(lambda: pieces)
        sent = 0
        while not self.follower.was_paused:
            self.follower.send("x" * 65536)
            sent += 1
            await settled()
        self.assertEqual(len(pieces), 1)
        self.follower.finish()
        while not received.called:
            working.pop().callback(None)
            await until(lambda: working or received.called)
        await received
        self.assertEqual(b"".join(pieces).count(b"\n"), sent + 1)

    async def test_cancelling_the_stream_notifies_the_sender(self) -> None:
        one, _ = await self._start()
        got = bytearray()
        received = one.members.receive("two", "/cluster/lines", got.extend)
        await until(lambda: got)
        received.cancel()
        await self.assertFailure(received, CancelledError)
        await self.follower.done

    async def test_error_in_the_consumer_ends_the_stream(self) -> None:
        """An error in the consumer, such as a full disk, ends the stream and is propagated."""
        one, _ = await self._start()

        def take(_: bytes) -> None:
            raise OSError(28, "No space left on device")

        await self.assertFailure(one.members.receive("two", "/cluster/lines", take), OSError)
        await self.follower.done

    async def test_connection_lost_mid_stream_is_an_error(self) -> None:
        """A connection lost mid-stream is an error, not a normal end."""
        one, two = await self._start()
        got = bytearray()
        received = one.members.receive("two", "/cluster/lines", got.extend)
        await until(lambda: got)
        await two.stop()
        error = await self.fails(UnavailableError, received)
        self.assertIn("the connection to two was lost", error.message)

    async def test_error_response_is_raised_rather_than_streamed(self) -> None:
        one, _ = await self._start()
        got = bytearray()
        received = one.members.receive("two", "/api/v1/apps/other.example", got.extend)
        await self.fails(NotFoundError, received)
        self.assertFalse(got)


class JoinTests(ChannelCase):
    """Joining with a token."""

    async def join(
        self, member: Member, token: str, name: str = "two", **options: Any
    ) -> JoinResponse:
        """Send ``member`` a join request for a new machine."""
        key = options.pop("key", None) or new_key()
        machine = Machine(name=name, address=ADDRESS, port=free_ports(1)[0])
        return await request_admission(
            reactor,
            member.clock,
            host=options.pop("host", ADDRESS),
            token=token,
            machine=machine,
            pin=public_key_pin(key.public_key()),
            port=member.machine.port,
            **options,
        )

    async def refused(self, text: str, member: Member, token: str, **options: Any) -> None:
        error = await self.fails(OodError, self.join(member, token, **options))
        self.assertIn(text, str(error))

    async def test_valid_token_makes_a_machine_a_member(self) -> None:
        """A valid token gives a machine everything it needs to act as a member."""
        (one,) = await self.start("one")
        key = new_key()
        admission = await self.join(one, await one.invite(), key=key, host="localhost")
        self.assertEqual(admission.data, {"welcomed by": "one"})
        self.assertEqual(one.welcomed, [admission.machine])
        two = Member(
            self.directory, "two", self.shared, admission.authority, admission.machine, key
        )
        self.started.append(two)
        two.start()
        for asks, asked in ((one, "two"), (two, "one")):
            self.assertEqual(await asks.members.ask(asked, "GET", "/api/v1/apps"), {"apps": []})
        self.assertEqual(two.members.machines.keys(), {"one", "two"})
        self.assertTrue(two.members.machines["two"].joined)

    async def test_token_cannot_be_reused(self) -> None:
        """A token can be used only once."""
        (one,) = await self.start("one")
        token = await one.invite()
        await self.join(one, token, "two")
        await self.refused("the token has already been used", one, token, name="three")
        self.assertEqual(one.members.machines.keys(), {"one", "two"})

    async def test_expired_token_is_rejected_as_expired(self) -> None:
        (one,) = await self.start("one")
        token = await one.invite()
        later = wall_time() + timedelta(hours=26)
        self.patch(invitations, "wall_time", lambda: later)
        await self.refused("the token has expired", one, token, now=lambda: later)

    async def test_malformed_and_foreign_tokens_get_different_errors(self) -> None:
        (one,) = await self.start("one")
        token = await one.invite()
        for text in ("", "nonsense", token[:-1], token + "a"):
            await self.refused("is not a complete token", one, text)
        other = JoinToken.make(
            public_key_pin(new_key().public_key()), wall_time() + timedelta(days=1)
        )
        slip = ("b" if token[3] == "a" else "a").join((token[:3], token[4:]))
        for text in (str(other), slip):
            await self.refused("not for the cluster of 127.0.0.1, or was not copied", one, text)
        await self.join(one, f"  {token.upper()}\n")

    async def test_machine_with_a_skewed_clock_is_rejected_and_told_the_offset(self) -> None:
        (one,) = await self.start("one")
        token = await one.invite()
        for off, text in (
            (timedelta(days=-400), "400 days, 0:00:00 behind that of one"),
            (timedelta(minutes=2), "0:02:00 ahead of that of one"),
        ):
            await self.refused(text, one, token, now=lambda off=off: wall_time() + off)
        await self.join(one, token)

    async def test_invalid_machine_record_is_rejected_and_the_token_stays_valid(self) -> None:
        """An invalid machine record is rejected with the reason, and the token stays valid."""
        (one,) = await self.start("one")
        token = await one.invite()
        for machine, text in (
            ({"name": "a/b", "address": ADDRESS}, "is not a host name"),
            ({"name": "two", "address": "nowhere"}, "does not appear to be an IPv4"),
            ({"address": ADDRESS}, "missing required field `name`"),
        ):
            order = {"machine": machine, "pin": "0"}
            self.patch(join, "JoinRequest", lambda _machine, _pin, order=order: order)
            await self.refused(text, one, token)
        self.patch(join, "JoinRequest", JoinRequest)
        await self.join(one, token)

    async def test_duplicate_name_is_rejected_and_the_token_stays_valid(self) -> None:
        """A duplicate machine name is rejected, and the token stays valid."""
        one, _ = await self.start("one", "two")
        token = await one.invite()
        await self.refused("already has a server named two", one, token)
        await self.join(one, token, "three")

    async def test_failed_preparation_leaves_members_and_token_unchanged(self) -> None:
        """If preparing the cluster fails, the member list and the token are unchanged."""
        (one,) = await self.start("one")
        token = await one.invite()
        self.patch(one, "failure", ConflictError("etcd has no majority"))
        await self.refused("etcd has no majority", one, token)
        self.assertEqual(one.members.machines.keys(), {"one"})
        self.patch(one, "failure", None)
        await self.join(one, token)

    async def test_refused_connection_is_reported(self) -> None:
        """Joining through a machine where ood is not listening reports the refused connection."""
        (one,) = await self.start("one")
        token = await one.invite()
        await one.stop()
        await self.refused("127.0.0.1 can't be reached: Connection refused", one, token)

    async def test_token_grants_access_to_the_join_route_only(self) -> None:
        (one,) = await self.start("one")
        token = await one.invite()
        self.patch(join, "JOIN_PATH", "/api/v1/apps")
        await self.refused("there is no /api/v1/apps", one, token)
        self.patch(join, "JOIN_PATH", "/cluster/x")
        await self.refused("there is no /cluster/x", one, token)

    async def test_one_at_a_time(self) -> None:
        """If two machines use one token concurrently on different members, only one joins."""
        one, two = await self.start("one", "two")
        token = await one.invite()
        results = await DeferredList(
            [
                Deferred.fromCoroutine(self.join(member, token, name))
                for member, name in ((one, "three"), (two, "four"))
            ],
            consumeErrors=True,
        )
        self.assertEqual(sorted(good for good, _ in results), [False, True])
        self.assertEqual(len(one.members.machines), 3)

    async def test_join_waits_while_another_machine_changes_the_membership(self) -> None:
        (one,) = await self.start("one")
        lease = await self.shared.acquire_lease("machines")
        joining = await self.begin_joining(one)
        self.assertEqual(one.members.machines.keys(), {"one"})
        lease.release()
        await joining
        self.assertEqual(one.members.machines.keys(), {"one", "two"})

    async def begin_joining(self, member: Member) -> Deferred[JoinResponse]:
        """Start a join and return once it is waiting for the membership lease."""
        token, asked, alone = await member.invite(), [], self.shared.acquire_lease
        self.patch(self.shared, "acquire_lease", lambda *lock: asked.append(lock) or alone(*lock))
        joining = Deferred.fromCoroutine(self.join(member, token))
        await until(lambda: asked)
        return joining

    async def test_stopping_during_a_join_leaves_no_machine_half_added(self) -> None:
        """A member that stops during a join does not leave the machine half added."""
        (one,) = await self.start("one")
        lease = await self.shared.acquire_lease("machines")
        joining = await self.begin_joining(one)
        await one.stop()
        error = await self.fails(UnavailableError, joining)
        self.assertIn("see whether two has joined", error.hint)
        lease.release()
        self.assertNotIn("machines/two", self.shared.values)

    async def test_wrong_clock_of_member(self) -> None:
        """A machine can join through a member whose certificate is not valid yet."""
        one = self.make("one", ahead=timedelta(days=400))
        one.start()
        await self.join(one, await one.invite())
