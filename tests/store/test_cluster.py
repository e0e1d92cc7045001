"""The cluster store, against a real etcd."""

import errno
import os
import zlib
from pathlib import Path

import msgspec
from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.trial.unittest import TestCase

from ood.cluster.etcd.gateway import endpoint_url
from ood.cluster.etcd.writer import CHANGE_SECONDS, NoQuorumError
from ood.cluster.store.document import DOCUMENT, ClusterStore
from ood.errors import StoreError, UnavailableError
from ood.model.document import App, Document
from ood.model.schema.checks import read_document
from ood.store.config_file import FileOperations, FileStore, encode
from tests.store.conformance import StoreTests, refuse, unchanged, with_email, with_settings
from tests.support.etcd import ADDRESS, MISSING, Etcds, clock, run, until
from tests.support.gate import Gate


def with_app(name, **values):
    """Return the change that adds or replaces an app."""
    app = App(cwd="/srv", port=4000 + sum(name.encode()), **values)
    return lambda document: document.with_app(name, app)


def one_more(document):
    """Add a new app with a unique name and port."""
    number = len(document.apps)
    return document.with_app(f"app{number}", App(cwd="/srv", port=3000 + number))


class FullDisk(FileOperations):
    """A disk whose writes fail with ENOSPC while ``full`` is set."""

    full = False

    def write(self, path, content):
        if self.full:
            raise OSError(errno.ENOSPC, "No space left on device")
        super().write(path, content)


class Conformance(StoreTests, TestCase):
    skip = MISSING or None
    timeout = 120

    async def setUp(self):
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), "one")
        self.addCleanup(lambda: run(self.etcds.close()))
        await super().setUp()

    async def open(self):
        file = FileStore(self.home, maybeDeferred)
        return ClusterStore(file, self.etcds.values("one"), self.home, maybeDeferred)

    async def close(self):
        await self.etcds.stop_values("one")


class TwoMachines(TestCase):
    """One document on two machines, with one etcd."""

    skip = MISSING or None
    timeout = 240

    async def setUp(self):
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), "etcd")
        self.addCleanup(lambda: run(self.etcds.close()))
        self.disk = FullDisk()
        self.one, self.two = self.open("one"), self.open("two")
        await self.one.update(with_app("x"))
        await until(lambda: "x" in self.two.document.apps)

    def home(self, name):
        home = Path(self.etcds.directory) / f"home-{name}"
        home.mkdir(exist_ok=True)
        return home

    def open(self, name, **values):
        file = FileStore(self.home(name), maybeDeferred, self.disk)
        return ClusterStore(file, self.etcds.values(name), self.home(name), maybeDeferred)

    def in_file(self, name):
        return read_document((self.home(name) / "config.json").read_bytes())

    async def test_shared_and_own(self):
        """Each machine's file holds the shared configuration plus its own settings."""
        told = []
        self.two.subscribe(told.append)
        await self.two.update(with_settings(http_port=8081))
        await self.one.update(with_settings(http_port=8080, acme_email="a@a.example"))
        await until(lambda: self.two.document.settings.acme_email)
        self.assertEqual(self.in_file("one").settings.http_port, 8080)
        self.assertEqual(self.in_file("two"), self.two.document)
        self.assertEqual(self.two.document.settings.http_port, 8081)
        self.assertEqual([one.settings.acme_email for one in told], [None, "a@a.example"])
        self.assertIs(told[0].apps["x"], told[1].apps["x"])  # unchanged apps keep their identity

    async def test_concurrent_updates_from_both_machines_are_all_applied(self):
        """Concurrent updates from both machines are all applied, each on top of the others."""

        stores = [self.one, self.two] * 20
        await gatherResults([store.update(one_more) for store in stores])
        await until(lambda: self.one.document.apps == self.two.document.apps)
        self.assertEqual(len(self.one.document.apps), 41)

    async def test_edit_beside_a_change(self):
        """A manual edit on one machine is merged with a concurrent update on the other."""
        await self.one.update(with_app("y"))
        await until(lambda: "y" in self.in_file("two").apps)
        document = self.in_file("two")
        x = msgspec.structs.replace(document.apps["x"], cwd="/edited")
        apps = {"x": x, "new": App(cwd="/new", port=3001)}
        edited = msgspec.structs.replace(document, apps=apps)  # without y
        (self.home("two") / "config.json").write_bytes(encode(edited))
        await self.one.update(with_app("x", instances=4))
        await until(lambda: "new" in self.one.document.apps)
        after = {**apps, "x": msgspec.structs.replace(x, instances=4)}
        self.assertEqual(self.one.document.apps, after)
        await until(lambda: self.in_file("two").apps == after)

    async def test_invalid_file_is_not_overwritten_and_blocks_no_updates(self):
        """An invalid file is not overwritten and doesn't block the other machine's updates."""
        path = self.home("two") / "config.json"
        path.write_text("{")
        await self.one.update(with_app("y"))
        await until(lambda: "y" in self.two.document.apps)
        self.assertEqual((path.read_text(), self.two.unsaved), ("{", True))
        await self.assertFailure(self.two.update(with_app("z")), StoreError)
        path.unlink()
        await self.two.update(unchanged)
        self.assertEqual((self.in_file("two"), self.two.unsaved), (self.one.document, False))

    async def test_changes_apply_on_a_full_disk_and_are_saved_later(self):
        """Committed changes apply on a full disk and are saved once there is space."""
        self.disk.full = True
        await self.one.update(with_app("y"))
        await until(lambda: "y" in self.two.document.apps)
        self.assertTrue(self.one.unsaved and self.two.unsaved)
        self.disk.full = False
        await self.two.update(unchanged)
        self.assertEqual((self.in_file("two"), self.two.unsaved), (self.two.document, False))
        await self.etcds.members["etcd"].process.stopService()
        await self.assertFailure(self.one.update(unchanged), NoQuorumError)
        self.assertEqual((self.in_file("one"), self.one.unsaved), (self.one.document, False))
        self.disk.full = True
        await self.assertFailure(self.two.update(with_settings(http_port=8081)), StoreError)
        self.assertIsNone(self.two.document.settings.http_port)

    async def test_offline_machine_catches_up_without_reverting_anything(self):
        await self.etcds.stop_values("two")
        await self.one.update(with_app("x", instances=4))
        await self.one.update(with_app("y"))
        self.two = self.open("two")
        await until(lambda: self.two.document == self.one.document)
        self.assertEqual(self.one.document.apps["x"].instances, 4)

    async def test_edited_while_off(self):
        """An edit made while ood was stopped is merged with the other machine's changes."""
        await self.etcds.stop_values("two")
        edited = self.in_file("two").with_app("new", App(cwd="/new", port=3001))
        (self.home("two") / "config.json").write_bytes(encode(edited))
        await self.one.update(with_app("x", instances=4))
        self.two = self.open("two")
        self.assertEqual(self.two.document, edited)
        await until(lambda: "new" in self.one.document.apps)
        self.assertEqual(self.one.document.apps["x"].instances, 4)
        await until(lambda: self.in_file("two") == self.one.document)

    async def test_edits_that_do_not_go_together(self):
        """An offline edit that conflicts with other changes is held back until it is fixed."""
        await self.etcds.stop_values("two")
        edited = self.in_file("two").with_app("new", App(cwd="/new", port=3001))
        path = self.home("two") / "config.json"
        path.write_bytes(encode(edited))
        await self.one.update(lambda document: document.with_app("y", App(cwd="/y", port=3001)))
        self.two = self.open("two")
        await until(lambda: "y" in self.two.document.apps)
        for change in (unchanged, with_email("a@a.example")):
            error = await self.assertFailure(self.two.update(change), StoreError)
            self.assertIn("3001 is already used by", error.message)
            self.assertEqual((self.in_file("two"), self.two.unsaved), (edited, True))
        path.write_bytes(encode(edited.with_app("new", App(cwd="/new", port=3002))))
        await self.two.update(unchanged)
        self.assertEqual({*self.two.document.apps}, {"x", "y", "new"})
        self.assertEqual((self.in_file("two"), self.two.unsaved), (self.two.document, False))

    async def test_only_local_settings_can_change_without_a_majority(self):
        """Without a majority, shared changes fail with the reason and local settings still work."""
        await self.etcds.members["etcd"].process.stopService()
        began = clock.seconds()
        changes = [self.one.update(with_email(f"{name}@a.example")) for name in "abc"]
        for change in changes:
            error = await self.assertFailure(change, NoQuorumError)
            self.assertIn("the cluster has no quorum", error.message)
            self.assertTrue(error.hint)
        self.assertLess(clock.seconds() - began, 2 * CHANGE_SECONDS)
        await self.assertFailure(self.one.update(unchanged), UnavailableError)
        await self.one.update(with_settings(http_port=8080))
        self.assertEqual(self.in_file("one").settings.http_port, 8080)
        self.assertIsNone(self.in_file("one").settings.acme_email)

    async def test_start_without_majority(self):
        """Without a majority, a machine starts from its file and can change its local settings."""
        process = self.etcds.members["etcd"].process
        await self.etcds.stop_values("two")
        await self.one.update(with_app("y"))
        await process.stopService()
        self.two = self.open("two")
        self.assertEqual([*self.two.document.apps], ["x"])
        await self.two.update(with_settings(http_port=8081))
        await self.assertFailure(self.two.update(with_app("z")), NoQuorumError)
        process.startService()
        await until(lambda: "y" in self.two.document.apps)
        self.assertEqual(self.two.document.settings.http_port, 8081)

    async def test_update_is_applied_exactly_once_if_the_response_is_lost(self):
        """An update is applied exactly once, at whatever point etcd's response is lost."""
        gate = Gate(self.etcds.members["etcd"].options.clients_port)
        self.addCleanup(gate.stop)
        values = self.etcds.values_of("one")
        values.client.endpoints = (endpoint_url(ADDRESS, gate.port),)
        for pieces in range(5):
            gate.let(pieces)
            change = self.one.update(one_more)
            await until(lambda: gate.held or change.called)  # noqa: B023 - in this round
            gate.let(None)
            await change
            self.assertEqual(len(self.one.document.apps), 2 + pieces)

    async def test_document_too_large_for_etcd_is_rejected(self):
        """A document too large for etcd is rejected with a clear error."""
        env = {f"N{one}": os.urandom(50_000).hex() for one in range(30)}
        app = App(cwd="/srv", port=3000, env=env)
        change = self.one.update(lambda document: document.with_app("big", app))
        error = await change.addCallbacks(lambda _: None, lambda failure: failure.value)
        self.assertIsInstance(error, StoreError)
        self.assertIn("the configuration is too large for a cluster", error.message)
        self.assertNotIn("big", self.one.document.apps)

    async def test_settings_of_a_newer_ood_are_preserved_and_block_nothing_else(self):
        values = self.etcds.values_of("two")
        app = {"cwd": "/srv", "port": 3999, "novelty": 2}
        new = {"schema": 1, "settings": {"novelty": 1}, "apps": {"x": app}}
        await values.change({DOCUMENT: zlib.compress(msgspec.json.encode(new))})
        await self.one.update(with_email("a@a.example"))
        await self.two.catch_up()
        self.assertEqual(self.two.document.settings.acme_email, "a@a.example")
        self.assertEqual(self.two.unread.keys, {"": ("novelty",), "x": ("novelty",)})
        self.assertEqual(self.two.unread.apps, {"x": app})
        self.assertNotEqual(self.two.document.apps["x"].port, app["port"])

    async def test_document_of_a_newer_format_is_neither_used_nor_overwritten(self):
        new = zlib.compress(msgspec.json.encode({"schema": 2}))
        await self.etcds.values_of("two").change({DOCUMENT: new})
        for store in (self.one, self.two):
            error = await self.assertFailure(store.update(with_app("y")), StoreError)
            self.assertIn("can't be used here: schema: is 2", error.message)
            self.assertEqual(([*store.document.apps], store.fault), (["x"], error.message))

    async def test_change_that_raises_leaves_both_machines_unchanged(self):
        before = self.one.document
        await self.assertFailure(self.one.update(refuse), Exception)
        self.assertEqual((self.one.document, self.two.document), (before, before))

    async def test_revision_is_known_before_the_cluster_is_reached(self):
        await self.two.catch_up()
        await self.etcds.stop_values("two")
        before = self.one.revision
        await self.one.update(one_more)
        self.assertEqual(self.open("two").revision, before)
        self.assertLess(before, self.one.revision)

    async def test_corrupt_copy_is_replaced_by_the_document_of_the_cluster(self):
        """If last-shared.json is corrupt, a machine adopts the cluster's document."""
        await self.etcds.stop_values("two")
        (self.home("two") / "last-shared.json").write_text("{")
        (self.home("two") / "config.json").write_bytes(encode(Document()))
        self.two = self.open("two")
        await until(lambda: self.two.document == self.one.document)
