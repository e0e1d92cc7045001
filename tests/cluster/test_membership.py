"""Cluster membership: the roster, liveness, and rejection of non-members."""

from __future__ import annotations

import ssl
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase

from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.api.streams import ResponseStream
from ood.cluster.membership.identity import MemberIdentity, new_authority
from ood.cluster.membership.members import RENEWAL_SECONDS, Members
from ood.cluster.membership.roster import Roster
from ood.cluster.membership.tls import ServerTls
from ood.common.clock import wall_time
from ood.errors import NotFoundError, UnavailableError
from ood.model.cluster.members import Machine
from tests.cluster.support import ADDRESS, ChannelCase, until
from tests.support.cluster import SharedValues
from tests.support.turns import settled

APPS = "/api/v1/apps"


class StrangerTests(ChannelCase):
    """Non-members get no response, so they can't even tell that there is an API."""

    def _say(self, port: int, context: ssl.SSLContext) -> bytes:
        """Send a request to the port and return the response, or b"" if refused."""
        with ssl.create_connection((ADDRESS, port), timeout=20) as sock:
            try:
                with context.wrap_socket(sock) as connection:
                    connection.sendall(b"GET /api/v1/apps HTTP/1.1\r\nHost: one\r\n\r\n")
                    return connection.recv(100)
            except (ssl.SSLError, ConnectionError):
                return b""

    async def test_client_without_a_certificate_gets_no_answer(self) -> None:
        (one,) = await self.start("one")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        port = one.machine.port
        self.assertEqual(await deferToThread(self._say, port, context), b"")
        # Control: the same request succeeds with a member's certificate.
        context.load_cert_chain(one.identity.machine_file)
        self.assertIn(b"HTTP/1.1 200", await deferToThread(self._say, port, context))
        # A certificate signed by the CA is not enough.
        other = self.make("other")
        context.load_cert_chain(other.identity.machine_file)
        self.assertEqual(await deferToThread(self._say, port, context), b"")

    async def test_request_from_another_cluster_fails_on_the_certificates(self) -> None:
        """A request between machines of different clusters fails on the certificates."""
        (one,) = await self.start("one")
        self.shared, self.authority = SharedValues(), new_authority(wall_time())
        other = self.make("other")
        other.start()
        await other.channel.roster.add(one.machine, one.identity.pin)
        error = await self.fails(UnavailableError, other.members.ask("one", "GET", APPS))
        self.assertIn("don't accept each other's certificates", error.message)


class ListTests(ChannelCase):
    async def test_removed_machine_is_cut_off_immediately(self) -> None:
        """All members immediately cut off a removed machine, even in the middle of a stream."""
        one, two, three = await self.start("one", "two", "three")
        followers: list[ResponseStream] = []

        async def follow(request: WebRequest) -> bytes:
            followers.append(ResponseStream(request))
            followers[-1].start(["first"])
            await followers[-1].done
            return b""

        for member in (one, two):
            member.channel.routes.mount("log", Router([(Route("GET", "/"), follow)]))
        received = [
            three.members.receive(name, "/cluster/log", lambda _: None) for name in ("one", "two")
        ]
        await until(lambda: len(followers) == 2)
        known = three.channel.roster.entries
        await one.channel.roster.remove("three")
        for follower, receiving in zip(followers, received, strict=True):
            await follower.done
            await self.assertFailure(receiving, NotFoundError, UnavailableError)
        # The removed machine's own roster makes no difference.
        three.channel.roster.entries = known
        for name in ("one", "two"):
            await self.fails(UnavailableError, three.members.ask(name, "GET", APPS))
        await self.fails(NotFoundError, two.members.ask("three", "GET", APPS))
        await one.members.ask("two", "GET", APPS)
        for member in (one, two):
            revoked = x509.load_der_x509_crl(member.identity.revoked_file.read_bytes())
            serials = [entry.serial_number for entry in revoked]
            self.assertEqual(serials, [three.identity.certificate.serial_number])

    async def test_machine_removed_while_offline_does_not_add_itself_back(self) -> None:
        one, two = await self.start("one", "two")
        await two.stop()
        await one.channel.roster.remove("two")
        two = self.again(two)
        await settled()
        self.assertEqual(one.members.machines.keys(), {"one"})
        self.assertEqual(two.members.machines.keys(), {"one"})

    async def test_new_machine_can_reuse_the_name_and_address_of_a_removed_one(self) -> None:
        """A new machine can reuse a removed machine's name and address; keys tell them apart."""
        one, two = await self.start("one", "two")
        await one.members.ask("two", "GET", APPS)
        await two.stop()
        await one.channel.roster.remove("two")
        self.directory /= "new"
        new = self.make("two", machine=two.machine)
        new.start()
        await self.fails(NotFoundError, one.members.ask("two", "GET", APPS))
        await one.channel.roster.add(new.machine, new.identity.pin)
        self.assertEqual(await one.members.ask("two", "GET", APPS), {"apps": []})
        # The old machine can't impersonate the new one.
        await new.stop()
        self.again(two)
        await self.fails(UnavailableError, one.members.ask("two", "GET", APPS))

    async def test_requests_follow_a_name_to_its_new_machine(self) -> None:
        """When a name moves to another machine, requests stop going to the old one."""
        one, two = await self.start("one", "two")
        await two.controller.init("old.example", {"cwd": "/srv/old"})
        self.assertEqual(len((await one.members.ask("two", "GET", APPS))["apps"]), 1)
        self.directory /= "new"
        new = self.make("two")
        await one.channel.roster.remove("two")
        await one.channel.roster.add(new.machine, new.identity.pin)
        new.start()
        self.assertEqual(await one.members.ask("two", "GET", APPS), {"apps": []})

    async def test_machines_with_clocks_years_apart_can_still_talk(self) -> None:
        """Machines with clocks years apart can still talk, so that the skew can be reported."""
        self.authority = new_authority(wall_time() + timedelta(days=400))
        one, two = self.make("one"), self.make("two", ahead=timedelta(days=800))
        one.start()
        await one.channel.roster.add(two.machine, two.identity.pin)
        two.start()
        for asks, asked in ((one, "two"), (two, "one")):
            self.assertEqual(await asks.members.ask(asked, "GET", APPS), {"apps": []})

    async def test_machines_in_contact_with_the_majority_are_tracked(self) -> None:
        """``answering`` tracks the machines in contact with the majority and notifies on change."""
        one, two = await self.start("one", "two")
        self.assertEqual(one.members.answering, {"one", "two"})
        told: list[frozenset[str]] = []
        unsubscribe = one.members.subscribe(lambda: told.append(one.members.answering))
        await two.stop()
        self.assertEqual(told.pop(), {"one"})
        self.shared.quorum = False
        self.assertEqual(told.pop(), frozenset())
        self.shared.quorum = True
        self.assertEqual(told.pop(), {"one"})
        unsubscribe()
        self.again(two)
        self.assertEqual((told, one.members.answering), ([], {"one", "two"}))

    async def test_start_without_majority(self) -> None:
        """Machines that start without a majority use their saved roster."""
        one, two = await self.start("one", "two")
        for member in (one, two):
            await member.stop()
        self.shared = SharedValues()
        self.shared.quorum = False
        self.patch(self.shared, "watch", lambda _prefix, _changed: lambda: None)
        for before in (one, two):
            self.again(before)
        one = self.started[-2]
        self.assertEqual(await one.members.ask("two", "GET", APPS), {"apps": []})
        self.assertEqual(one.members.answering, frozenset())


class RenewalTests(SynchronousTestCase):
    def test_new_connections_use_the_renewed_certificate(self) -> None:
        """After renewal, new connections use the new certificate and the roster lists it."""
        clock, shared, directory = Clock(), SharedValues(), Path(self.mktemp()).absolute()
        begun = wall_time()

        def now() -> datetime:
            return begun + timedelta(seconds=clock.seconds())

        identity = MemberIdentity.establish(directory, "one", ADDRESS, now=now)
        machine = Machine(name="one", address=ADDRESS)
        roster = Roster(directory, shared, identity, machine, now=now)
        members = Members(object(), clock, shared, identity, roster)
        tls = ServerTls(identity, roster.is_member, lambda _: False)
        members.startService()
        first, context = identity.certificate, tls.getContext()
        clock.advance(RENEWAL_SECONDS)
        self.assertIs(tls.getContext(), context)
        while identity.certificate is first:
            clock.advance(RENEWAL_SECONDS)
        self.assertLess(now(), first.not_valid_after_utc - timedelta(days=150))
        self.assertIsNot(tls.getContext(), context)
        serials = [f"{one.serial_number:x}" for one in (first, identity.certificate)]
        self.assertEqual([*roster.entries["one"].serials], serials)
        self.successResultOf(members.stopService())
        self.assertFalse(clock.getDelayedCalls())
