"""Values and leases that machines share, apart from the document."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import TestCase
from zope.interface.verify import verifyObject

from ood.cluster.store.replicated import ReplicatedStore
from ood.cluster.store.values import EncryptedValues, ValueCipher
from ood.errors import UnavailableError
from ood.interfaces import IReplicatedStore
from tests.support.cluster import SharedValues
from tests.support.etcd import MISSING, SECRET, Etcds, clock, run, until


class Watched:
    """A watcher that accumulates the changes it receives."""

    def __init__(self) -> None:
        self.known: dict[str, bytes] = {}

    def __call__(self, changes: Mapping[str, bytes | None]) -> None:
        for key, value in changes.items():
            if value is None:
                del self.known[key]
            else:
                self.known[key] = value


class SharedSuite:
    """Contract for IShared between two machines, ``one`` and ``two``."""

    one: Any
    two: Any

    def test_shared_interface_is_provided(self) -> None:
        verifyObject(IReplicatedStore, self.one)

    async def test_watcher_sees_every_change_under_its_prefix_and_no_others(self) -> None:
        certs, late = Watched(), Watched()
        self.two.watch("certs/", certs)
        await self.one.put({"certs/a": b"1", "certs/b": b"2", "other": b"3"})
        await until(lambda: len(certs.known) == 2)
        await self.one.put({"certs/a": None, "certs/b": b"4"})
        await until(lambda: certs.known == {"certs/b": b"4"})
        stop = self.two.watch("certs/", late)
        self.assertEqual(late.known, certs.known)
        stop()
        self.assertEqual(await self.two.read("certs/"), {"certs/b": b"4"})
        await self.one.put({"certs/c": b""})
        await until(lambda: "certs/c" in certs.known)
        self.assertEqual(late.known, {"certs/b": b"4"})

    async def test_lease_has_one_holder_at_a_time(self) -> None:
        """A lease has one holder at a time, until it is released."""
        first = await self.one.acquire_lease("order")
        second, third = self.two.acquire_lease("order"), self.one.acquire_lease("order")
        other = await self.two.acquire_lease("other")
        self.assertTrue(first.held and other.held)
        self.assertFalse(second.called or third.called)
        third.cancel()
        await self.assertFailure(third, CancelledError)
        first.release()
        self.assertFalse(first.held)
        self.assertTrue((await second).held)

    async def test_announced_value_exists_until_it_is_withdrawn(self) -> None:
        seen = Watched()
        self.one.watch("here/", seen)
        remove = self.two.announce("here/two", b"2")
        await until(lambda: seen.known == {"here/two": b"2"})
        remove()
        await until(lambda: not seen.known)

    async def test_told_in_time(self) -> None:
        """A machine's own watchers have seen a value by the time its put completes."""
        seen = Watched()
        self.one.watch("a/", seen)
        for number in range(20):
            await self.one.put({"a/1": b"%d" % number})
            self.assertEqual(seen.known, {"a/1": b"%d" % number})


class InMemoryTests(SharedSuite, TestCase):
    """The in-memory fake used by other tests satisfies the same contract."""

    def setUp(self) -> None:
        self.one = self.two = SharedValues()


class EtcdTests(SharedSuite, TestCase):
    skip = MISSING or None
    timeout = 240

    async def setUp(self) -> None:
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), "one")
        self.addCleanup(lambda: run(self.etcds.close()))
        self.one = ReplicatedStore(self.etcds.values("one"))
        self.two = ReplicatedStore(self.etcds.values("two"))

    async def test_values_are_encrypted_and_bound_to_their_key(self) -> None:
        """Values are encrypted in etcd and can't be moved to another key."""
        await self.one.put({"a": b"the secret"})
        client = self.etcds.client()
        (pair,) = (await client.range(b"/ood/shared/a")).kvs
        self.assertNotIn(b"secret", pair.value)
        await client.txn([], [{"request_put": {"key": b"/ood/shared/b", "value": pair.value}}])
        read: Any = await self.assertFailure(self.two.read("b"), Exception)
        self.assertIn("can't be read with this cluster's key", str(read))

    async def test_stopped_machine_loses_its_leases_and_announcements(self) -> None:
        """When a machine stops, its leases pass to others and its announcements disappear."""
        seen = Watched()
        self.one.watch("here/", seen)
        self.two.announce("here/two", b"2")
        await self.two.acquire_lease("order")
        again: Deferred[Any] = self.one.acquire_lease("order")
        await until(lambda: seen.known)
        await self.etcds.stop_values("two")
        self.assertTrue((await again).held)
        await until(lambda: not seen.known)

    async def test_machine_that_loses_the_majority_loses_its_leases(self) -> None:
        """A machine that loses the majority loses its leases and notifies subscribers."""
        told: list[bool] = []
        lease = await self.one.acquire_lease("order")
        await until(lambda: self.one.quorum)
        self.one.subscribe(lambda: told.append(self.one.quorum))
        process = self.etcds.members["one"].process
        await process.stopService()
        await until(lambda: not self.one.quorum and not lease.held)
        error: Any = await self.assertFailure(self.one.put({"a": b"1"}), UnavailableError)
        self.assertIn("no quorum", error.message)
        process.startService()
        await until(lambda: self.one.quorum)
        self.assertTrue((await self.two.acquire_lease("order")).held)
        self.assertEqual(told, [False, True])

    async def machine_whose_watch_waits_for(self, resumed: Any) -> ReplicatedStore:
        client: Any = self.etcds.client()
        watch = client.watch

        async def lagging(*arguments: Any) -> None:
            await resumed()
            await watch(*arguments)

        client.watch = lagging
        values = EncryptedValues(client, clock, ValueCipher(SECRET), "/ood/", "three")
        three = ReplicatedStore(values)
        values.startService()
        self.addCleanup(values.stopService)
        await until(lambda: three.quorum)
        return three

    async def test_catching_up_waits_for_a_watch_that_lags(self) -> None:
        resumed, seen = Deferred(), Watched()
        three = await self.machine_whose_watch_waits_for(lambda: resumed)
        three.watch("a/", seen)
        await self.one.put({"a/1": b"1"})
        caught_up = three.catch_up("a/").addCallback(lambda _: dict(seen.known))
        await three.read("a/")
        await three.read("a/")
        resumed.callback(None)
        self.assertEqual(await caught_up, {"a/1": b"1"})

    async def test_catching_up_fails_if_the_watch_is_stalled(self) -> None:
        three = await self.machine_whose_watch_waits_for(Deferred)
        await self.one.put({"a/1": b"1"})
        await self.assertFailure(three.catch_up("a/"), UnavailableError)

    async def test_announcements_and_watches_resume_after_an_exception(self) -> None:
        """Announcements and watches resume after an unexpected exception."""
        client: Any = self.etcds.client()
        failed: list[str] = []

        def fail_once(name: str) -> None:
            ask = getattr(client, name)

            def asked(*arguments: Any) -> Any:
                if name in failed:
                    return ask(*arguments)
                failed.append(name)
                raise ValueError(name)

            setattr(client, name, asked)

        fail_once("grant")
        fail_once("newest")
        values = EncryptedValues(client, clock, ValueCipher(SECRET), "/ood/", "three")
        three, seen = ReplicatedStore(values), Watched()
        values.startService()
        self.addCleanup(values.stopService)
        three.watch("here/", seen)
        three.announce("here/three", b"3")
        await until(lambda: seen.known == {"here/three": b"3"})
        self.assertEqual(sorted(failed), ["grant", "newest"])
        self.assertEqual(len(self.flushLoggedErrors(ValueError)), 2)
