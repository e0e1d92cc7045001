"""Sites whose databases are on another machine."""

from __future__ import annotations

import os
import socket
from types import SimpleNamespace
from typing import Any, cast

import msgspec
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SkipTest

from ood.cluster.features import databases as feature
from ood.cluster.features.databases import connect
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.userfiles import NOBODY
from ood.databases.service import Databases
from ood.errors import ConflictError, WorkerError
from ood.model.document import App
from ood.model.logins import Login
from ood.net.connect import LOOPBACK
from ood.store.config_file import FileStore
from tests.cluster.support import ChannelCase, Member, until
from tests.support.ports import free_ports

SIZE = 8 << 20
"""Larger than all socket buffers along the path."""


class Engine:
    """A stub database engine."""

    title, schemes = "Lines", ("lines",)

    def start(self, logins: object) -> None: ...

    async def leave(self) -> None: ...

    async def drop(self, login: Login) -> None: ...


class Server(Protocol):
    """Sends a greeting, as MariaDB does, then echoes."""

    def connectionMade(self) -> None:
        cast(Any, self.transport).write(b"hello")

    def dataReceived(self, data: bytes) -> None:
        cast(Any, self.transport).write(data)


def talk(port: int, size: int) -> int:
    """Send ``size`` bytes before reading any; return how many were echoed."""
    with socket.create_connection((LOOPBACK, port), 30) as site, site.makefile("rb") as received:
        greeting = received.read(5)
        assert greeting == b"hello", greeting
        site.sendall(b"x" * size)
        return len(received.read(size))


def refused(port: int) -> bool:
    """Return whether a connection ends without a greeting."""
    try:
        with socket.create_connection((LOOPBACK, port), 30) as site:
            return site.recv(5) == b""
    except ConnectionResetError:  # it may arrive before connect() has returned
        return True


class DatabasesTests(ChannelCase):
    """Two machines, with the site's database on the first."""

    async def begin(self) -> tuple[Member, Member]:
        self.patch(feature, "PORTS", free_ports(50))  # other test processes have these names, too
        self.directory.mkdir()
        self.store = FileStore(self.directory, maybeDeferred)
        site = App(cwd="/", script="a.js", running=True)
        await self.store.update(lambda document: document.with_app("shop", site))
        listening = reactor.listenTCP(0, Factory.forProtocol(Server), interface=LOOPBACK)
        self.addCleanup(listening.stopListening)
        port = listening.getHost().port
        self.login = Login(
            engine="lines", host=LOOPBACK, port=port, database="shop", user="shop", password="s"
        )
        self.troubles: dict[str, Any] = {}
        self.restarts: list[tuple[str, str]] = []
        members = [self.make("one"), self.make("two")]
        self.databases = {one.machine.name: self.connect(one) for one in members}
        members[0].start()
        await members[0].channel.roster.add(members[1].machine, members[1].identity.pin)
        members[1].start()
        await until(lambda: all(len(one.members.answering) == 2 for one in members))
        return members[0], members[1]

    def connect(self, member: Member) -> Databases:
        home = member.directory / "home"
        (home / "cluster").mkdir(parents=True, exist_ok=True)
        databases = Databases(home / "databases.json", home, lambda: {"lines": cast(Any, Engine)})

        async def restart_here(app: str, _: None) -> None:
            self.restarts.append((member.machine.name, app))
            if len(self.restarts) == 1:
                raise WorkerError("the first attempt fails")

        running = SimpleNamespace(status=lambda: SimpleNamespace(all_workers=[0]))
        parts = SimpleNamespace(
            reactor=reactor,
            clock=member.clock,
            home=SimpleNamespace(path=home),
            service=member.service,
            store=self.store,
            databases=databases,
            apps=SimpleNamespace(find=lambda _: running),
            controller=SimpleNamespace(machines=SimpleNamespace(restart_here=restart_here)),
        )
        cluster = ClusterContext(member.members, self.shared, member.channel.routes)
        connect(cluster, cast(FeatureDependencies, parts))
        self.troubles[member.machine.name] = lambda: [*map(str, cluster.problem_sources[0]())]
        return databases

    def port(self) -> int:
        return int(self.databases["two"].placeholders("shop")["{lines.port}"])

    async def test_workers_from_before_a_join_are_restarted_until_they_have_the_login(self) -> None:
        self.patch(feature, "RETRY_SECONDS", 0.05)
        one, _ = await self.begin()
        await self.databases["one"].keep("shop", self.login)
        three = self.make("three")
        self.connect(three)
        await one.channel.roster.add(three.machine, three.identity.pin)
        three.start()
        await until(lambda: len(self.restarts) > 1)
        self.assertEqual(self.restarts, [("three", "shop")] * 2)

    async def test_site_reaches_a_remote_database_through_a_local_port(self) -> None:
        """A site reaches a remote database through a local port that survives restarts."""
        one, two = await self.begin()
        await self.databases["one"].keep("shop", self.login)
        port = self.port()
        self.assertNotEqual(port, self.login.port)
        self.assertEqual(self.databases["two"].of("shop"), [])  # so it is backed up only once
        with self.assertRaises(ConflictError):
            await self.databases["two"].keep("shop", replace(self.login, port=1))
        talking = [deferToThread(talk, port, size) for size in (1, SIZE)]
        self.assertEqual(await gatherResults(talking), [1, SIZE])

        await one.stop()
        self.assertTrue(await deferToThread(refused, port))
        await until(self.troubles["two"])
        self.assertIn("Lines database on one", self.troubles["two"]()[0])
        again = self.make("one", one.machine, one.identity.key)
        self.databases["one"] = self.connect(again)
        again.start()
        await until(lambda: not self.troubles["two"]())
        self.assertEqual(await deferToThread(talk, port, 1), 1)

        await two.stop()
        two = self.make("two", two.machine, two.identity.key)
        self.shared.quorum = False
        self.databases["two"] = self.connect(two)
        self.assertEqual(self.port(), port)  # running workers still use this port
        two.start()
        self.shared.quorum = True
        await self.databases["one"].remove("shop")
        self.assertEqual(self.databases["two"].placeholders("shop"), {})

    async def return_with(self, login: Login, former: Member) -> Databases:
        """Let a third machine join that has this database for the site."""
        three = self.make("three")
        (three.directory / "home").mkdir(parents=True)
        await Databases(three.directory / "home/databases.json", three.directory, dict).keep(
            "shop", login
        )
        databases = self.connect(three)
        await former.channel.roster.add(three.machine, three.identity.pin)
        three.start()
        return databases

    async def test_database_that_was_replaced_during_an_absence_never_comes_back(self) -> None:
        one, _ = await self.begin()
        await self.databases["one"].keep("shop", self.login)
        stale = replace(self.login, password="older")
        three = await self.return_with(stale, one)
        await until(lambda: self.databases["one"].remote("former.shop"))
        await self.databases["one"].remove("shop")
        self.assertEqual((three.of("shop"), three.of("former.shop")), ([], [stale]))

    async def test_machine_that_returns_under_another_name_still_has_its_database(self) -> None:
        one, _ = await self.begin()
        shared = msgspec.json.encode(feature.SharedDatabase("gone", self.login))
        await self.shared.put({"databases/shop/lines": shared})
        three = await self.return_with(self.login, one)
        await until(lambda: three.of("shop") == [self.login])

    async def test_database_has_the_same_port_in_a_new_cluster(self) -> None:
        _, two = await self.begin()
        for app in ("wiki", "shop"):
            await self.databases["one"].keep(app, replace(self.login, database=app))
        port = self.port()
        await two.stop()
        await self.databases["one"].remove("wiki")
        (two.directory / "home/cluster/databases.json").unlink()
        two = self.make("two", two.machine, two.identity.key)
        self.databases["two"] = self.connect(two)
        two.start()
        await until(lambda: self.databases["two"].remote("shop"))
        self.assertEqual(self.port(), port)

    async def test_taken_port_is_replaced_by_a_new_one(self) -> None:
        """If the port is taken while ood is down, ood starts and forwards from a new port."""
        _, two = await self.begin()
        await self.databases["one"].keep("shop", self.login)
        port = self.port()
        await two.stop()
        with socket.create_server((LOOPBACK, port)):
            two = self.make("two", two.machine, two.identity.key)
            self.databases["two"] = self.connect(two)
            two.start()
            self.assertNotEqual(self.port(), port)
            await until(lambda: len(two.members.answering) == 2)
            self.assertEqual(await deferToThread(talk, self.port(), 1), 1)

    async def test_only_the_user_of_the_site_can_connect_to_the_port(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        await self.begin()
        await self.databases["one"].keep("shop", self.login)
        port = self.port()
        with socket.socket() as foreign:
            os.fchown(foreign.fileno(), NOBODY, NOBODY)  # make it another user's socket
            foreign.settimeout(30)
            with self.assertRaises(ConnectionResetError):
                await deferToThread(foreign.connect, (LOOPBACK, port))
                await deferToThread(foreign.recv, 5)
