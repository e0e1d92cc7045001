"""The etcd client and its local mirror, against real etcd members."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path
from typing import Any
from unittest import mock

import psutil
from twisted.internet import reactor
from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.external import (
    AUTHORITY_FILE,
    LOGIN_FILE,
    ExternalCredentials,
    write_credentials,
)
from ood.cluster.etcd.files import EtcdFiles
from ood.cluster.etcd.gateway import (
    EtcdRefusedError,
    MemberCredentials,
    NoAnswerError,
    endpoint_url,
)
from ood.cluster.etcd.space import NO_SPACE, SpaceWatcher
from ood.cluster.features.lifecycle.join_errors import etcd_failure
from ood.cluster.membership.identity import MemberIdentity
from ood.errors import StoreError, UnavailableError
from tests.support.etcd import ADDRESS, MISSING, Etcd, Etcds, clock, patiently, run, until
from tests.support.gate import Gate
from tests.support.ports import free_ports


class AnswerTests(SynchronousTestCase):
    def test_truncated_response_raises_no_answer_error(self) -> None:
        """A truncated response from an exiting etcd raises NoAnswerError."""
        for answer in (b"", b'{"result":', b"{}"):
            self.assertRaises(NoAnswerError, m.decode_reply, answer, m.KeepAliveReply)


class EtcdCase(TestCase):
    skip = MISSING or None
    timeout = 240
    names: tuple[str, ...] = ("one",)

    async def setUp(self) -> None:
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), *self.names)
        self.addCleanup(lambda: run(self.etcds.close()))
        self.one = self.etcds.members["one"]
        self.client = self.etcds.client()

    def etcdctl(self, *arguments: str) -> str:
        """Run etcdctl and return its output."""
        files = {"cacert": "ca.pem", "cert": "machine.pem", "key": "machine.pem"}
        options = [f"--{name}={self.one.directory / file}" for name, file in files.items()]
        return subprocess.run(
            ["etcdctl", f"--endpoints={self.one.url}", *options, *arguments],
            check=True,
            capture_output=True,
            text=True,
            env={**os.environ, "ETCDCTL_API": "3"},
        ).stdout


class OneMember(EtcdCase):
    async def test_revoked_and_foreign_certificates_are_rejected(self) -> None:
        """etcd rejects revoked certificates and certificates from another CA."""
        authority = self.one.identity.shared_authority()
        other = MemberIdentity.establish(Path(self.mktemp()), "other", ADDRESS, authority=authority)
        stranger = MemberIdentity.establish(Path(self.mktemp()), "other", ADDRESS)
        credentials = MemberCredentials(other.authority_file, other.machine_file)
        client = EtcdClient(reactor, clock, [self.one.url], credentials)
        await client.range(b"key")
        await client.close()
        self.one.identity.revoke([other.certificate.serial_number])
        EtcdFiles(self.one.directory, self.one.directory / "etcd")
        await self.assertFailure(run(client.range(b"key")), UnavailableError)
        credentials = MemberCredentials(other.authority_file, stranger.machine_file)
        client = EtcdClient(reactor, clock, [self.one.url], credentials)
        await self.assertFailure(run(client.range(b"key")), UnavailableError)
        await self.client.range(b"key")

    def connections(self) -> set[int]:
        """Return the local ports of this process's connections to the member."""
        port = self.one.options.clients_port
        return {
            one.laddr.port
            for one in psutil.net_connections("tcp")
            if one.pid == os.getpid() and one.raddr and one.raddr.port == port
        }

    async def test_watch_given_up(self) -> None:
        """Cancelling a watch closes its connection, even while etcd is ending the response."""
        before = self.connections()
        told: list[Any] = []
        watch = run(self.client.watch(self.one.url, b"key", 1, told.append))
        await until(lambda: told)
        self.assertEqual(len(self.connections() - before), 1)
        watch.cancel()
        await self.assertFailure(watch, CancelledError)
        await self.client.close()
        self.assertEqual(self.connections() - before, set())

    async def test_mirror_catches_up_after_compaction(self) -> None:
        """A disconnected mirror catches up even if etcd has compacted the missed revisions."""
        gate = Gate(self.one.options.clients_port)
        self.addCleanup(gate.stop)
        values = self.etcds.values("one")
        values.client.endpoints = (endpoint_url(ADDRESS, gate.port),)
        known: dict[bytes, Any] = {}
        values.mirror.watch(b"/ood/", known.update)
        keys = [b"/ood/1", b"/ood/2", b"/ood/3"]
        await self.client.txn([], [m.put(key, b"1") for key in keys[:2]])
        await until(lambda: len(known) == 2)
        gate.let(0)
        await self.client.txn([], [m.delete(keys[0]), m.put(keys[1], b"2"), m.put(keys[2], b"2")])
        last = await self.client.txn([], [m.put(keys[2], b"3")])
        self.etcdctl("compact", str(last.header.revision))
        gate.let(None)
        await until(lambda: len(known) == 3)
        self.assertEqual([known[key] and known[key].value for key in keys], [None, b"2", b"3"])


class PasswordTests(TestCase):
    """An externally managed etcd with password authentication."""

    skip = MISSING or None
    timeout = 240

    def setUp(self) -> None:
        port, peers_port = free_ports(2)
        self.url = endpoint_url(ADDRESS, port)
        peers = f"http://{ADDRESS}:{peers_port}"
        self.files = Path(self.mktemp())
        identity = MemberIdentity.establish(self.files, "etcd", ADDRESS)
        options = (
            f"--data-dir={self.mktemp()}",
            *(f"--{kind}-client-urls={self.url}" for kind in ("listen", "advertise")),
            *(f"--{kind}-file={identity.machine_file}" for kind in ("cert", "key")),
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )
        process = subprocess.Popen(["etcd", *options], stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

    def client(self, login: str) -> EtcdClient:
        directory = Path(self.mktemp())
        directory.mkdir()
        authority = (self.files / "ca.pem").read_text()
        write_credentials(directory, {AUTHORITY_FILE: authority, LOGIN_FILE: login})
        credentials = ExternalCredentials(directory)
        client = EtcdClient(reactor, clock, [self.url], credentials, credentials.login)
        self.addCleanup(client.close)
        return client

    def etcdctl(self, *arguments: str) -> None:
        environment = {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_USER": "root:secret"}
        options = (f"--endpoints={self.url}", f"--cacert={self.files / 'ca.pem'}")
        command = ["etcdctl", *options, *arguments]
        subprocess.run(command, check=True, capture_output=True, env=environment)

    async def test_client_logs_in_and_renews_an_invalidated_token(self) -> None:
        """The client logs in, renews an invalidated token, and reports a wrong password."""
        good, bad = self.client("root:secret\n"), self.client("root:wrong")
        await patiently(lambda: good.range(b"key"))
        self.etcdctl("user", "add", "root:secret")
        self.etcdctl("auth", "enable")
        await good.txn([], [m.put(b"key", b"1")])
        self.etcdctl("role", "add", "other")  # invalidates all tokens
        told: list[m.WatchReply] = []
        watch = run(good.watch(self.url, b"key", 1, told.append))
        await until(lambda: any(one.events for one in told))
        watch.cancel()
        await self.assertFailure(watch, CancelledError)
        error = await self.assertFailure(run(bad.range(b"key")), EtcdRefusedError)
        self.assertIn("invalid user ID or password", str(error))


class ThreeMembers(EtcdCase):
    names = ("one", "two", "three")

    async def test_writes_and_watches_fail_over_if_one_member_hangs(self) -> None:
        """If one member hangs, writes and watches fail over to the others."""
        values = self.etcds.values("one", "one", "two", "three")
        known: dict[bytes, Any] = {}
        values.mirror.watch(b"/ood/key", known.update)
        await until(lambda: values.mirror.has_quorum)
        os.kill(self.one.pid, signal.SIGSTOP)
        try:
            for value in (b"1", b"2", b"3"):
                await values.change({"key": value})
                await until(lambda: known and values.decrypt(known[b"/ood/key"]).content == value)  # noqa: B023 - in this round
            self.assertTrue(values.mirror.has_quorum)
        finally:
            os.kill(self.one.pid, signal.SIGCONT)

    async def test_lease_is_not_reported_lost_without_a_majority(self) -> None:
        """Renewing a lease without a majority raises UnavailableError, not a lost lease."""
        lease = await self.client.grant(60)
        for name in ("two", "three"):
            await self.etcds.members[name].process.stopService()
        alone = self.etcds.client("one")

        async def refused() -> None:
            try:
                await alone.keep_alive(lease)
            except UnavailableError as error:
                if "no leader" in error.message:
                    return
            raise UnavailableError("it still has a majority")

        await patiently(refused)

    async def test_no_longer_asked(self) -> None:
        """The mirror stops using a healthy member once it is no longer an endpoint."""
        mirror = self.etcds.values("one", "two", "three").mirror
        await until(lambda: mirror.has_quorum)
        await self.one.process.stopService()
        self.etcds.values_of("one").client.endpoints = (self.one.url,)
        await until(lambda: not mirror.has_quorum)

    async def test_removed_member_no_longer_counts_towards_the_quorum(self) -> None:
        three = self.etcds.members["three"]
        members = {one.name: one for one in await self.client.members()}
        self.assertEqual({*members}, {*self.names})
        self.assertEqual(members["three"].peerURLs, (three.options.peer_url,))
        client = self.etcds.client("one", "two")
        await patiently(lambda: client.remove_member(members["three"].ID))
        await three.process.stopService()
        await patiently(lambda: client.txn([], [m.put(b"key", b"1")]))
        self.assertEqual(len(await client.members()), 2)


class SpaceTests(EtcdCase):
    async def test_space_alarm_is_named_and_ended_only_in_an_etcd_that_ood_runs(self) -> None:
        values = self.etcds.values("one")
        await values.change({"x": b"1"})
        (member,) = await self.client.members()
        await self.client.alarms("ACTIVATE", memberID=member.ID, alarm=NO_SPACE)
        external = SpaceWatcher(self.client, clock, repairs=False)
        await external.check()
        self.assertIn("etcd's database is full", external.problem)
        error = await self.assertFailure(run(values.change({"x": b"2"})), StoreError)
        self.assertIn("space", error.message)
        await SpaceWatcher(self.client, clock, repairs=True).check()
        await values.change({"x": b"2"})
        await external.check()
        self.assertEqual(external.problem, "")


class NewerVersionTests(TestCase):
    """``OOD_TEST_NEWER_ETCD`` is a directory with an etcd of a later minor version."""

    newer = os.environ.get("OOD_TEST_NEWER_ETCD", "")
    skip = MISSING or (None if newer else "OOD_TEST_NEWER_ETCD isn't set")
    timeout = 240

    async def test_newer_etcd_starts_and_an_older_one_is_refused_by_its_version(self) -> None:
        closed = Path(self.mktemp()).absolute()
        closed.mkdir(mode=0o700)  # as the cluster's directory is to etcd's user
        with mock.patch.dict(os.environ, PATH=f"{self.newer}:{os.environ['PATH']}"):
            etcds = await Etcds.start(closed / "etcds", "one")
        self.addCleanup(lambda: run(etcds.close()))
        one, client = etcds.members["one"], etcds.client()
        two = Etcd(closed / "two", "two", one.identity.shared_authority())
        await patiently(lambda: client.add_learner(two.options.peer_url))
        older = two.new_process(one=one.options.peer_url, two=two.options.peer_url)
        older.startService()
        self.addCleanup(older.stopService)
        await until(lambda: older.problem)
        self.assertIn("rejects older versions", etcd_failure(older.problem).message)
        self.flushLoggedErrors()
