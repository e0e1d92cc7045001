"""The file store: updates are durable and atomic."""

import os
import stat
from pathlib import Path

import msgspec
from twisted.internet.defer import maybeDeferred
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.errors import StoreError
from ood.model.document import App, Document, Settings
from ood.model.schema.checks import read_document
from ood.store.config_file import VERSIONS_KEPT, VERSIONS_KEPT_FULL, FileStore, encode
from tests.store.conformance import StoreTests
from tests.store.disk import CONFIG, HOME, Disk, PowerCut

DIRECTORY = Path(__file__).parents[1] / "samples/json"
SAMPLES = {
    "bom": "",
    "crlf": "",
    "typed-bool": "",
    "units": "",
    "dup-app": 'config.json can\'t be used: line 8, column 5: "a.test" appears twice',
    "dup-key": 'line 16, column 7: "env" appears twice, first in line 11, column 7',
    "missing-comma": 'line 10, column 28: a comma is missing here, before "env"',
    "smartquotes": "line 10, column 7: “ is a typographic quote",
}
"""Sample files as editors save them, each with the expected error, if any."""


def at_once(function):
    """Run a blocking function in the same thread."""
    return maybeDeferred(function)


def with_port(port):
    """Return the change that sets the HTTP port, so that documents differ."""
    return lambda document: msgspec.structs.replace(document, settings=Settings(http_port=port))


class Documents(SynchronousTestCase):
    def test_document_survives_encoding_and_decoding(self):
        """A document survives encoding and decoding unchanged."""
        app = App(cwd="/srv/x", port=3001, env={"A": "1"}, instances="max", running=True)
        document = Document(settings=Settings(http_port=8000), apps={"x.example": app})
        self.assertEqual(read_document(encode(document)), document)

    def test_only_what_was_chosen_is_written(self):
        """Defaults are not frozen into the file."""
        text = encode(Document(apps={"x": App(cwd="/srv/x", port=3001)})).decode()
        self.assertEqual(
            msgspec.json.decode(text),
            {"schema": 1, "apps": {"x": {"cwd": "/srv/x", "port": 3001}}},
        )


class OnDisk(SynchronousTestCase):
    """Power cuts and write errors at every step."""

    def store(self, disk):
        return FileStore(HOME, at_once, disk)

    def test_power_cut_at_every_step(self):
        """After a power cut at any step, the store has either the old or the new document."""
        outcomes = set()
        for cut_at in range(1, 40):
            disk = Disk()
            store = self.store(disk)
            self.successResultOf(store.update(with_port(1)))
            disk.cut_at = disk.steps + cut_at
            result = store.update(with_port(2))
            if not disk.off:
                break
            self.failureResultOf(result, PowerCut)
            found = {
                self.store(later).document.settings.http_port for later in disk.after_power_cut()
            }
            self.assertLessEqual(found, {1, 2}, f"power cut at step {cut_at}")
            outcomes |= found
        else:
            self.fail("no update ran to its end")
        self.assertEqual(outcomes, {1, 2})

    def test_acknowledged_is_durable(self):
        """A completed update survives a power cut."""
        disk = Disk()
        self.successResultOf(self.store(disk).update(with_port(7)))
        for later in disk.after_power_cut():
            self.assertEqual(self.store(later).document.settings.http_port, 7)

    def test_error_at_every_step(self):
        """A full disk at any step changes nothing, on disk and in memory."""
        for fail_at in range(1, 40):
            disk = Disk()
            store = self.store(disk)
            told = []
            self.successResultOf(store.update(with_port(1)))
            store.subscribe(told.append)
            disk.fail_at = disk.steps + fail_at
            result = store.update(with_port(2))
            if disk.steps < disk.fail_at:
                break
            error = self.failureResultOf(result, StoreError).value
            self.assertIn("No space left", error.message)
            self.assertEqual(store.document.settings.http_port, 1)
            self.assertEqual(self.store(disk).document.settings.http_port, 1)
            self.assertEqual(told, [])
            # The next update succeeds.
            self.successResultOf(store.update(with_port(3)))
            self.assertEqual(self.store(disk).document.settings.http_port, 3)
        else:
            self.fail("no update ran to its end")

    def test_full_disk_costs_the_oldest_version(self):
        """On a full disk, the oldest versions are deleted to make room, down to a minimum."""
        disk = Disk()
        store = self.store(disk)
        versions = VERSIONS_KEPT_FULL + 2
        for port in range(1, versions + 2):
            self.successResultOf(store.update(with_port(port)))
        disk.files_max = len(disk.names_now)
        for port in (91, 92):
            self.successResultOf(store.update(with_port(port)))
            disk.files_max = len(disk.names_now)
        self.assertEqual(self.store(disk).document.settings.http_port, 92)
        disk.files_max -= 2
        error = self.failureResultOf(store.update(with_port(93)), StoreError).value
        self.assertIn("No space left", error.message)
        self.assertEqual(self.store(disk).document.settings.http_port, 92)

    def test_change_that_need_not_last(self):
        """With ``must_last=False``, a change applies on a full disk and is saved later."""
        disk = Disk()
        store = self.store(disk)
        self.successResultOf(store.update(with_port(1)))
        disk.files_max = len(disk.names_now)
        told = []
        store.subscribe(told.append)
        self.successResultOf(store.update(with_port(2), must_last=False))
        self.assertEqual([one.settings.http_port for one in told], [2])
        self.assertEqual((store.document.settings.http_port, store.unsaved), (2, True))
        self.assertEqual(self.store(disk).document.settings.http_port, 1)
        self.failureResultOf(store.update(with_port(3)), StoreError)
        self.assertEqual(store.document.settings.http_port, 2)
        disk.files_max += 2
        self.successResultOf(store.update(lambda document: document))
        self.assertFalse(store.unsaved)
        self.assertEqual(self.store(disk).document.settings.http_port, 2)

    def test_few_versions_are_kept_on_a_full_disk(self):
        """The most recent versions are never deleted to make room."""
        disk = Disk()
        store = self.store(disk)
        for port in range(1, VERSIONS_KEPT_FULL + 2):
            self.successResultOf(store.update(with_port(port)))
        disk.files_max = len(disk.names_now)
        before = set(disk.names_now)
        self.failureResultOf(store.update(with_port(91)), StoreError)
        self.assertEqual(set(disk.names_now), before)

    def test_damaged_document_is_refused_and_left_alone(self):
        """A corrupt or newer document causes an error that names the file. Nothing is written."""
        for content in (b"{", b"[]", b'{"schema": 99}', b'{"apps": {"x": {"cwd": 3}}}', b"\xff"):
            disk = Disk({CONFIG: [content]})
            error = self.assertRaises(StoreError, self.store, disk)
            self.assertIn(str(CONFIG), error.message)
            self.assertTrue(error.hint)
            self.assertEqual((disk.read(CONFIG), disk.steps), (content, 0))


class Conformance(StoreTests, TestCase):
    async def open(self):
        return FileStore(self.home, at_once)


class EditedByHand(SynchronousTestCase):
    """Manual edits of config.json."""

    def setUp(self):
        self.home = Path(self.mktemp())
        self.home.mkdir()
        self.path = self.home / "config.json"
        self.store = FileStore(self.home, at_once)
        self.successResultOf(self.store.update(with_port(1)))

    def test_samples_load_or_give_line_column_and_cause(self):
        """Valid samples are loaded, and errors give the line, column and cause."""
        for name, words in SAMPLES.items():
            with self.subTest(name):
                content = (DIRECTORY / f"config-{name}.json").read_bytes()
                self.path.write_bytes(content)
                if words:
                    error = self.assertRaises(StoreError, FileStore, self.home, at_once)
                    self.assertIn(words, error.message)
                else:
                    (app,) = FileStore(self.home, at_once).document.apps.values()
                    self.assertEqual((app.port, app.kill_timeout), (11631, 5000))
                    self.assertEqual(app.env["GREETING"], "Grüße aus Köln")
                self.assertEqual(self.path.read_bytes(), content)


class OnFileSystem(SynchronousTestCase):
    """The store on a real file system."""

    def setUp(self):
        self.home = Path(self.mktemp())
        self.home.mkdir()
        self.store = FileStore(self.home, at_once)

    def test_last_versions_are_kept(self):
        """The twenty previous versions of the document are kept."""
        for port in range(1, VERSIONS_KEPT + 6):
            self.successResultOf(self.store.update(with_port(port)))
        versions = sorted((self.home / "versions").iterdir())
        self.assertEqual(len(versions), VERSIONS_KEPT)
        ports = [read_document(path.read_bytes()).settings.http_port for path in versions]
        self.assertEqual(ports, list(range(5, VERSIONS_KEPT + 5)))
        again = FileStore(self.home, at_once)
        self.assertEqual(again.document, self.store.document)

    def test_only_the_owner_reads_it(self):
        """The file has mode 0600 regardless of the umask, because it can hold secrets."""
        previous = os.umask(0)
        self.addCleanup(os.umask, previous)
        self.successResultOf(self.store.update(with_port(1)))
        mode = stat.S_IMODE((self.home / "config.json").stat().st_mode)
        self.assertEqual(mode, 0o600)

    def test_what_can_not_be_read(self):
        """An unreadable config.json causes an error with the reason and a hint."""
        (self.home / "config.json").mkdir()
        error = self.assertRaises(StoreError, FileStore, self.home, at_once)
        self.assertIn("Is a directory", error.message)
        self.assertIn("check the file's owner", error.hint)
