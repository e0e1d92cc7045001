"""Tests that every store implementation must pass."""

from pathlib import Path

import msgspec
from zope.interface.verify import verifyObject

from ood.errors import InvalidError, StoreError
from ood.interfaces import IStore
from ood.model.document import App
from ood.model.schema.checks import read_document


def with_email(email):
    """Return a change to a setting that all machines of a cluster share."""
    return with_settings(acme_email=email)


def with_settings(**values):
    """Return a change that applies these settings."""

    def change(document):
        settings = msgspec.structs.replace(document.settings, **values)
        return msgspec.structs.replace(document, settings=settings)

    return change


def unchanged(document):
    return document


def refuse(document):
    raise InvalidError([])


class StoreTests:
    """Mixin for test cases whose ``async def open()`` opens the store in ``self.home``."""

    async def setUp(self):
        self.home = Path(self.mktemp()).absolute()
        self.home.mkdir()
        self.path = self.home / "config.json"
        self.store = await self.open()

    def in_file(self):
        return read_document(self.path.read_bytes())

    def versions(self):
        directory = self.home / "versions"
        return [path.read_text() for path in directory.iterdir()] if directory.exists() else []

    async def test_store_interface_is_provided(self):
        verifyObject(IStore, self.store)

    async def test_completed_update_is_applied_saved_and_announced(self):
        """When an update completes, it is applied, saved and announced to subscribers."""
        told = []
        self.store.subscribe(told.append)
        app = App(cwd="/srv", port=3001)
        after = await self.store.update(lambda document: document.with_app("x", app))
        self.assertEqual(dict(after.apps), {"x": app})
        self.assertEqual((self.store.document, told, self.in_file()), (after, [after], after))
        self.assertFalse(self.store.unsaved)
        await self.store.update(lambda document: document.without_app("x"))
        self.assertEqual(dict(self.in_file().apps), {})

    async def test_concurrent_updates_are_serialized(self):
        def next_port(document):
            port = 3000 + len(document.apps)
            return document.with_app(f"app{port}", App(cwd="/srv", port=port))

        changes = [self.store.update(next_port) for _ in range(10)]
        for change in changes:
            await change
        ports = sorted(app.port for app in self.store.document.apps.values())
        self.assertEqual(ports, [*range(3000, 3010)])

    async def test_unchanged_document_is_not_written(self):
        """A no-op update creates no version and notifies no subscriber."""
        await self.store.update(with_email("a@a.example"))
        before, told = self.versions(), []
        self.store.subscribe(told.append)
        await self.store.update(with_email("a@a.example"))
        self.assertEqual((self.versions(), told), (before, []))

    async def test_exception_from_a_change_leaves_the_store_usable(self):
        """An exception from the change reaches the caller, and the store stays usable."""
        await self.assertFailure(self.store.update(refuse), InvalidError)
        await self.store.update(with_email("a@a.example"))
        self.assertEqual(self.in_file().settings.acme_email, "a@a.example")

    async def test_failing_subscriber_affects_nobody_else(self):
        """A failing subscriber is logged and doesn't affect the update or other subscribers."""
        told = []

        def fail(document):
            raise RuntimeError("broken part")

        self.store.subscribe(fail)
        stop = self.store.subscribe(told.append)
        await self.store.update(with_email("a@a.example"))
        stop()
        await self.store.update(with_email("b@a.example"))
        self.assertEqual(len(self.flushLoggedErrors(RuntimeError)), 2)
        self.assertEqual([document.settings.acme_email for document in told], ["a@a.example"])

    async def test_edit_is_taken_over(self):
        """A manual edit of the file is loaded and announced, and the next change builds on it."""
        await self.store.update(with_email("a@a.example"))
        told = []
        self.store.subscribe(told.append)
        edit = '{"schema": 1, "settings": {"acmeEmail": "b@a.example"}} // by hand'
        self.path.write_text(edit)
        await self.store.update(unchanged)
        self.assertEqual([one.settings.acme_email for one in told], ["b@a.example"])
        edit = '{"settings": {"apiPort": 7, "acmeEmail": "c@a.example"}}'
        self.path.write_text(edit)
        app = App(cwd="/srv", port=3001)
        await self.store.update(lambda document: document.with_app("x", app))
        settings = self.store.document.settings
        self.assertEqual((settings.api_port, settings.acme_email), (7, "c@a.example"))
        self.assertEqual(self.in_file(), self.store.document)
        self.assertEqual(list(self.in_file().apps), ["x"])
        self.assertIn(edit, self.versions())

    async def test_edit_is_never_overwritten(self):
        """Updates fail while the file is invalid. A deleted file is written again."""
        await self.store.update(with_email("a@a.example"))
        faulty = '{"settings": {"httpPort": 5}'
        self.path.write_text(faulty)
        for _ in range(2):
            error = await self.assertFailure(
                self.store.update(with_email("b@a.example")), StoreError
            )
            self.assertIn("line 1, column 1: { begins here", error.message)
            self.assertEqual(self.path.read_text(), faulty)
        self.assertEqual(self.store.document.settings.acme_email, "a@a.example")
        self.path.unlink()
        await self.store.update(with_email("c@a.example"))
        self.assertEqual(self.in_file().settings.acme_email, "c@a.example")

    async def test_edit_and_refused_change(self):
        """A manual edit is loaded by the next successful update, not by a failed one."""
        await self.store.update(with_email("a@a.example"))
        self.path.write_text('{"settings": {"acmeEmail": "b@a.example"}}')
        await self.assertFailure(self.store.update(refuse), InvalidError)
        self.assertEqual(self.store.document.settings.acme_email, "a@a.example")
        await self.store.update(unchanged)
        self.assertEqual(self.store.document.settings.acme_email, "b@a.example")

    async def test_changes_persist_when_the_store_is_reopened(self):
        after = await self.store.update(with_settings(acme_email="a@a.example", http_port=8081))
        await self.close()
        self.store = await self.open()
        self.assertEqual(self.store.document, after)

    async def close(self):
        """Close the store, if it needs closing."""
