"""Watching real directories with inotify, with a manually driven reactor."""

from __future__ import annotations

import errno
import os
import shutil
import tempfile
from functools import partial
from pathlib import Path
from typing import Any
from unittest import skipUnless

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.procmon import watchedtree
from ood.procmon.core.watch_policy import IgnoredPaths
from ood.procmon.watchedtree import WatchedTree
from ood.system.inotify import Inotify
from tests.support.readable import readable


class Readers:
    """A fake reactor whose readers run on demand."""

    def __init__(self) -> None:
        self.readers: list[Any] = []

    def addReader(self, reader: Any) -> None:
        self.readers.append(reader)

    def removeReader(self, reader: Any) -> None:
        self.readers.remove(reader)

    def pump(self) -> None:
        """Let every reader read its pending data."""
        for reader in list(self.readers):
            while reader in self.readers and readable([reader]):
                reader.doRead()


class TreeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cwd = Path(self.mktemp()).absolute() / "site"
        self.cwd.mkdir(parents=True)
        self.reactor, self.clock = Readers(), Clock()
        self.changes: list[str] = []
        self.problems: list[str] = []
        self.write("server.js")
        self.write("lib/a.js")
        self.write("node_modules/dep/index.js")

    def write(self, name: str, text: str = "x") -> Path:
        path = self.cwd / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def watch(self, *roots: str, ignore: tuple[str, ...] = ()) -> WatchedTree:
        found = WatchedTree(
            partial(Inotify, self.reactor),
            self.clock,
            str(self.cwd),
            roots=roots or [""],
            is_ignored=IgnoredPaths(ignore).covers,
            changed=self.changes.append,
            on_problem=self.problems.append,
        )
        found.start()
        self.addCleanup(found.stop)
        self.turn()
        return found

    def turn(self) -> None:
        """Process all pending events and calls."""
        for _ in range(50):
            self.clock.advance(0)
            self.reactor.pump()

    def changed(self) -> list[str]:
        self.turn()
        changes = list(dict.fromkeys(self.changes))
        self.changes.clear()
        return changes

    def test_writing_is_a_change_but_reading_is_not(self) -> None:
        """Writing, replacing, removing or linking a file is a change; opening or reading is not."""
        self.watch()
        self.assertEqual(self.changed(), [])
        self.write("server.js", "y")
        self.assertEqual(self.changed(), ["server.js"])
        self.write(".new", "z").rename(self.cwd / "lib/a.js")
        self.assertEqual(self.changed(), ["lib/a.js"])
        (self.cwd / "lib/a.js").read_text()
        self.assertEqual(self.changed(), [])
        (self.cwd / "lib/a.js").unlink()
        self.assertEqual(self.changed(), ["lib/a.js"])
        (self.cwd / "link.js").symlink_to("server.js")
        self.assertEqual(self.changed(), ["link.js"])
        os.link(self.cwd / "server.js", self.cwd / "hard.js")
        self.assertEqual(self.changed(), ["hard.js"])
        with (self.cwd / "late.js").open("w") as file:
            self.assertEqual(self.changed(), [], "it is not written yet")
            file.write("x")
        self.assertEqual(self.changed(), ["late.js"])

    def test_ignored_directories_are_not_watched_at_all(self) -> None:
        one = self.watch(ignore=("uploads",))
        self.assertEqual(len(one), 3, "above, cwd, lib")
        self.write("node_modules/dep/index.js", "y")
        self.write("uploads/deep/x.js")
        self.write("a.log")
        self.write(".git/HEAD")
        self.assertEqual((self.changed(), len(one)), ([], 3))

    def test_directories_come_and_go(self) -> None:
        """New directories are watched, and directories that were moved away no longer are."""
        one = self.watch()
        (self.cwd / "empty").mkdir()
        self.assertEqual(self.changed(), [])
        self.write("empty/deep/er/x.js")
        self.assertEqual(self.changed(), ["empty/deep/er/x.js"])
        self.write("empty/deep/er/x.js", "y")
        self.assertEqual(self.changed(), ["empty/deep/er/x.js"])
        count = len(one)
        (self.cwd / "empty").rename(self.cwd.parent / "elsewhere")
        self.assertEqual((self.changed(), len(one)), (["empty"], count - 3))
        (self.cwd.parent / "elsewhere/deep/er/x.js").write_text("z")
        self.assertEqual(self.changed(), [])
        (self.cwd.parent / "elsewhere").rename(self.cwd / "again")
        self.assertEqual(self.changed(), ["again/deep/er/x.js"])
        shutil.rmtree(self.cwd / "again")
        self.assertEqual((self.changed(), len(one)), (["again/deep/er/x.js"], count - 3))

    def test_links_are_not_followed(self) -> None:
        """Symlinks to directories, including cyclic ones, are not followed."""
        outside = self.cwd.parent / "outside"
        outside.mkdir()
        (self.cwd / "out").symlink_to(outside)
        (self.cwd / "round").symlink_to(self.cwd)
        one = self.watch()
        self.assertEqual(len(one), 3)
        (outside / "x.js").write_text("x")
        self.assertEqual(self.changed(), [])

    def test_only_the_named_files_and_directories_are_watched(self) -> None:
        """Only the named files and directories are watched, even ones ignored by default."""
        self.watch("server.js", "node_modules/dep")
        self.write("lib/a.js", "y")
        self.write("package.json")
        self.assertEqual(self.changed(), [])
        self.write("server.js.new").rename(self.cwd / "server.js")
        self.assertEqual(self.changed(), ["server.js"])
        self.write("server.js", "z")
        self.write("node_modules/dep/index.js", "z")
        self.assertEqual(self.changed(), ["server.js", "node_modules/dep/index.js"])

    def test_symlinked_cwd_is_watched_at_its_current_target(self) -> None:
        """A cwd that is a symlink is watched at its target, also after the link is switched."""
        for release in ("1", "2"):
            (self.cwd / release).mkdir()
        site, self.cwd = self.cwd, self.cwd / "current"
        self.cwd.symlink_to("1")
        self.watch()
        (site / "1/x.js").write_text("x")
        self.assertEqual(self.changed(), ["x.js"])
        (site / "next").symlink_to("2")
        (site / "next").rename(self.cwd)
        self.assertEqual(self.changed(), ["."])
        (site / "2/y.js").write_text("x")
        self.assertEqual(self.changed(), ["y.js"])
        (site / "1/x.js").write_text("y")
        self.assertEqual(self.changed(), [])

    @skipUnless(os.geteuid() == 0, "only root becomes somebody else")
    def test_links_of_others(self) -> None:
        """Root doesn't follow a symlink to a directory that the link's controller can't read."""
        top = Path(tempfile.mkdtemp())  # reachable by that user
        self.addCleanup(shutil.rmtree, top)
        top.chmod(0o755)
        self.cwd, hidden = top / "site", top / "hidden"
        self.cwd.mkdir()
        hidden.mkdir(mode=0o700)
        (self.cwd / "data").symlink_to(hidden)
        os.chown(self.cwd, 64_101, 64_101)
        self.watch("data")
        (hidden / "secret.js").write_text("x")
        self.assertEqual(self.changed(), [])

    def test_writes_next_to_the_directory_are_no_changes(self) -> None:
        """Writes next to the app's directory produce no events and no changes."""
        self.watch()
        (self.cwd.parent / "beside").write_text("x")
        (self.cwd.parent / "beside").write_text("y")
        (reader,) = self.reactor.readers
        data = os.read(reader.fileno(), 4096)
        self.assertEqual(data.count(b"beside"), 1, "that it was created")
        self.assertEqual(self.changed(), [])

    def test_missing_path_is_reported_and_watched_once_it_exists(self) -> None:
        self.watch("src")
        self.assertIn("doesn't exist", self.problems[0])
        self.write("src/x.js")
        self.assertEqual(self.changed(), ["src/x.js"])

    def test_exceeding_the_directory_limit_is_reported_once(self) -> None:
        """Exceeding the directory limit is reported once, and the first directories are watched."""
        self.patch(watchedtree, "DIRECTORIES_MAX", 2)
        self.watch()
        self.assertEqual(len(self.problems), 1)
        self.assertIn("only 2 directories are watched: there are more than 2", self.problems[0])
        self.write("server.js", "y")
        self.assertEqual(self.changed(), ["server.js"])

    def refuse(self, number: int, after: int) -> None:
        """Make adding a watch fail with errno ``number`` after ``after`` calls."""
        real, count = watchedtree.Inotify.add, [0]

        def add(inotify: Any, directory: str, events: int, *, follow: bool) -> int:
            count[0] += 1
            if count[0] > after:
                raise OSError(number, os.strerror(number))
            return real(inotify, directory, events, follow=follow)

        self.patch(watchedtree.Inotify, "add", add)

    def test_limit_of_the_kernel(self) -> None:
        """Reaching the kernel's watch limit is reported with the sysctl and a workaround."""
        self.refuse(errno.ENOSPC, after=2)
        self.watch()
        (on_problem,) = self.problems
        self.assertIn("fs.inotify.max_user_watches", on_problem)
        self.assertIn("ignoreWatch", on_problem)

    def test_unreadable_directory_is_reported_and_the_rest_is_watched(self) -> None:
        """Each unreadable directory is reported by name, and the rest is still watched."""
        self.write("views/a.js")
        self.refuse(errno.EACCES, after=2)
        self.watch()
        lib, views = sorted(self.problems)
        self.assertIn("lib: Permission denied", lib)
        self.assertIn("views: Permission denied", views)
        self.write("server.js", "y")
        self.assertEqual(self.changed(), ["server.js"])

    def test_lost_events_count_as_a_change(self) -> None:
        """Lost events count as a change, even if all the others concern ignored files."""
        events = int(watchedtree.inotify_limit("max_queued_events"))
        if events > 100_000:
            self.skipTest("the kernel's queue is too long to fill")
        self.watch()
        for number in range(events):  # the kernel merges consecutive equal events
            (self.cwd / f"{number % 2}.log").open("a").close()
        self.assertEqual(self.changed(), ["(too many changes at once)"])

    def test_stopping_during_a_scan_leaves_no_readers_or_timers(self) -> None:
        one = self.watch()
        self.write("new/x.js")
        self.reactor.pump()
        one.stop()
        self.assertEqual((self.reactor.readers, self.clock.getDelayedCalls()), ([], []))
