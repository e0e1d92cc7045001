"""The cache of recently opened files, which must never serve stale content."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from shutil import rmtree

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.ipc.opener import RECENT_MAX, RECENT_SECONDS, OpenedFile, RecentFiles
from tests.support.descriptors import open_descriptors


class RecentTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp(prefix="ood-recent-"))
        self.addCleanup(rmtree, self.root)
        self.before = open_descriptors()
        self.clock = Clock()
        self.asked: list[bytes] = []
        self.recent = RecentFiles(self.clock, self.ask)

    def tearDown(self) -> None:
        self.clock.advance(RECENT_SECONDS)
        self.assertEqual(self.before, open_descriptors())
        self.assertEqual([], self.clock.getDelayedCalls())

    def ask(self, root: str, path: bytes) -> OpenedFile:
        self.asked.append(path)
        return os.open(os.path.join(os.fsencode(root), path), os.O_RDONLY), path

    def content(self, path: str) -> str:
        with open(self.recent.open(str(self.root), path.encode())[0]) as file:
            return os.pread(file.fileno(), 100, 0).decode()

    def test_path_is_opened_once_per_cache_period(self) -> None:
        """A path is opened once per cache period, whether it exists or not."""
        (self.root / "a").write_text("one")
        for _ in range(3):
            self.assertEqual("one", self.content("a"))
            self.assertRaises(FileNotFoundError, self.content, "b")
        self.assertEqual([b"a", b"b"], self.asked)
        self.clock.advance(RECENT_SECONDS)
        (self.root / "b").write_text("two")
        self.assertEqual(("one", "two"), (self.content("a"), self.content("b")))

    def test_changed_file_is_served_with_its_new_content(self) -> None:
        (self.root / "a").write_text("one")
        self.content("a")
        (self.root / "a").write_text("two")
        self.assertEqual("two", self.content("a"))
        (self.root / "new").write_text("three")
        (self.root / "new").rename(self.root / "a")
        self.assertEqual("three", self.content("a"))

    def test_errors_other_than_a_missing_file_are_not_cached(self) -> None:
        """Errors other than a missing file aren't cached, since they may be transient."""
        (self.root / "a").symlink_to("a")
        self.assertRaises(OSError, self.content, "a")
        (self.root / "a").unlink()
        (self.root / "a").write_text("one")
        self.assertEqual("one", self.content("a"))

    def test_number_of_open_files_is_limited(self) -> None:
        """At most RECENT_MAX files are kept open."""
        for number in range(RECENT_MAX + 9):
            (self.root / str(number)).write_text("")
            self.content(str(number))
            self.assertLessEqual(open_descriptors(), self.before + RECENT_MAX)
