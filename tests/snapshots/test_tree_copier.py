"""Copying directories that a site is writing to, on real files."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path
from random import Random
from threading import Event
from typing import NamedTuple
from unittest import skipUnless

from twisted.trial.unittest import SynchronousTestCase

from ood.common.userfiles import READ_ONLY_MODE, identity_of
from ood.errors import UnavailableError
from ood.model.data.persistent_files import ASIDE, SQLITE_HEADER
from ood.snapshots.copying import sqlite
from ood.snapshots.copying.file_index import FileIndex
from ood.snapshots.copying.tree_copier import (
    ReadAccess,
    TreeCopier,
    TreeSummary,
    UnreadableFilesError,
    check_sqlite_copies,
)
from ood.snapshots.copying.unchanged_files import ReusableFiles
from ood.snapshots.replaceable_directory import open_app_directory
from ood.system import live_copy, suspend
from tests.support.ood import wait_until

SITE, OTHER = 61_001, 61_002
"""UIDs without an account."""


class EarlierCopy(NamedTuple):
    directory: str
    copied: TreeSummary


def copy_tree(
    reader: ReadAccess,
    source: Path,
    target: Path,
    earlier: EarlierCopy | None,
    *,
    ahead: bool = False,
) -> EarlierCopy:
    """Make a copy, or bring it up to date."""
    target.mkdir(exist_ok=True)
    with (
        FileIndex.edit(str(target)) as index,
        closing(ReusableFiles([earlier.directory] if earlier else [])) as shared,
        open_app_directory(str(source)) as directory,
    ):
        work = TreeCopier(reader, earlier=shared, index=index, ahead=ahead)
        work.copy(directory, str(target), str(source))
        index.commit()
        index.publish(str(target))
    return EarlierCopy(str(target), work.summary)


class CopyingCase(SynchronousTestCase):
    """A site directory, and a directory for copies that only ood can access."""

    def setUp(self) -> None:
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o711)
        self.site = self.top / "site"
        self.site.mkdir()
        self.copies = self.top / "copies"
        self.copies.mkdir(mode=0o700)

    def give(self, uid: int = SITE) -> None:
        """Give all existing files to the site's user."""
        if os.geteuid() == 0:
            for top, inner, names in os.walk(os.fsencode(self.site)):
                for name in (b".", *inner, *names):
                    os.chown(os.path.join(top, name), uid, uid, follow_symlinks=False)

    def copy(
        self,
        name: str = "1",
        earlier: EarlierCopy | None = None,
        workers: tuple[int, ...] = (),
        *,
        ahead: bool = False,
    ) -> EarlierCopy:
        uid = self.site.stat().st_uid
        reader = ReadAccess(identity_of(uid), frozenset({uid}), (str(self.site),), workers)
        return copy_tree(reader, self.site, self.copies / name, earlier, ahead=ahead)


COPY_PROGRAM = """
import os, sys
from ood.snapshots.copying.tree_copier import TreeCopier
TreeCopier(None).copy(os.open(sys.argv[1], os.O_RDONLY), sys.argv[2], sys.argv[1])
"""


@skipUnless(os.geteuid() == 0 and shutil.which("setpriv"), "needs root and setpriv")
class CapabilityTests(CopyingCase):
    def test_directory_keeps_its_setgid_bit_with_the_units_capabilities(self) -> None:
        (self.site / "team/inner").mkdir(parents=True)
        self.give()
        os.chown(self.copies, 0, OTHER)
        for directory in (self.site / "team", self.copies):
            directory.chmod(0o2770)
        command = ["setpriv", "--bounding-set=-fsetid", "--inh-caps=-all", sys.executable]
        subprocess.run([*command, "-c", COPY_PROGRAM, self.site, self.copies], check=True)
        copied = (self.copies / "team").stat()
        self.assertEqual((copied.st_mode & 0o7777, copied.st_gid), (0o2770, SITE))


class InterruptedTests(CopyingCase):
    def test_copy_can_be_interrupted_between_empty_files(self) -> None:
        """A copy checks for interruption even between empty files."""
        (self.site / "empty").touch()
        interrupt = Event()
        interrupt.set()
        with open_app_directory(str(self.site)) as source, self.assertRaises(UnavailableError):
            TreeCopier(None, interrupt=interrupt).copy(source, str(self.copies), str(self.site))


WRITER = """
import sys
files = [open(name, "ab", buffering=0) for name in ("MANIFEST-1", "1.log")]
print(flush=True)
while True:
    for file in files:
        file.write(b"x" * 100)
"""
"""Writes to two files in turn, as LevelDB does."""


class PausingTests(CopyingCase):
    """Multi-file databases, which SQLite's backup mechanism does not cover."""

    def setUp(self) -> None:
        super().setUp()
        (self.site / "CURRENT").write_text("MANIFEST-1")
        (self.site / "old.ldb").write_text("removed by a compaction")
        self.writer = subprocess.Popen(
            [sys.executable, "-c", WRITER], cwd=self.site, stdout=subprocess.PIPE
        )
        self.addCleanup(self.writer.__exit__, None, None, None)
        self.addCleanup(self.writer.kill)
        assert self.writer.stdout is not None
        self.writer.stdout.readline()

    def sizes(self, directory: Path) -> list[int]:
        return [(directory / name).stat().st_size for name in ("MANIFEST-1", "1.log")]

    def check_goes_on(self) -> None:
        before = self.sizes(self.site)
        wait_until(lambda: self.sizes(self.site) != before, "the program goes on")

    def test_writer_is_paused_for_a_consistent_copy(self) -> None:
        """The writer is paused for a consistent copy and resumed afterwards."""
        uid = self.site.stat().st_uid
        work = TreeCopier(
            ReadAccess(identity_of(uid), frozenset({uid}), workers=(self.writer.pid,))
        )
        copy = self.copies / "1"
        copy.mkdir()
        with open_app_directory(str(self.site)) as source:
            work.copy(source, str(copy), "")
        manifest, log = self.sizes(copy)
        self.assertIn(manifest - log, range(101))
        self.assertEqual(work.summary.files, len(os.listdir(copy)))
        self.check_goes_on()

    def test_hard_link_to_a_recopied_file_is_included(self) -> None:
        os.link(self.site / "old.ldb", self.site / "same.ldb")
        copy = self.copy(workers=(self.writer.pid,))
        self.assertEqual(sorted(os.listdir(copy.directory)), sorted(os.listdir(self.site)))

    def test_writer_resumes_if_ood_is_killed_while_it_is_paused(self) -> None:
        pid = os.fork()
        if pid == 0:
            with suspend.suspend_processes([self.writer.pid]):
                os._exit(0)
        os.waitpid(pid, 0)
        self.check_goes_on()


class TreeTests(CopyingCase):
    def test_links_holes_names_owners_and_times_are_preserved(self) -> None:
        """Links, holes, odd names, owners and times are preserved; sockets are skipped."""
        odd = os.fsencode(self.site) + b"/caf\xe9\n"
        Path(os.fsdecode(odd)).write_text("odd")
        (self.site / "below").mkdir()
        (self.site / "below/link").symlink_to("../../elsewhere")
        os.link(odd, self.site / "same")
        os.mkfifo(self.site / "pipe")
        with open(self.site / "sparse", "wb") as file:
            file.truncate(1 << 30)
            file.seek(1 << 29)
            file.write(b"x")
        os.utime(self.site / "sparse", (1, 2))
        with closing(socket.socket(socket.AF_UNIX)) as listener:
            listener.bind(str(self.site / "socket"))
            self.give()
            copied = self.copy().copied
        copy = self.copies / "1"
        names = sorted(os.listdir(os.fsencode(copy)))
        self.assertEqual(names, [b"below", b"caf\xe9\n", b"pipe", b"same", b"sparse"])
        self.assertEqual(os.readlink(copy / "below/link"), "../../elsewhere")
        self.assertEqual((copy / "same").stat().st_nlink, 2)
        sparse = (copy / "sparse").stat()
        self.assertEqual((sparse.st_size, sparse.st_mtime), (1 << 30, 2))
        self.assertLess(sparse.st_blocks, 1000)
        self.assertEqual(sparse.st_uid, self.site.stat().st_uid)
        self.assertEqual(copied.files, 2)

    @skipUnless(os.geteuid() == 0, "only root can read what the site can't")
    def test_file_that_the_site_cannot_read_is_not_copied(self) -> None:
        """A file that the site's user can't read is named in the error and not copied."""
        self.give()
        (self.site / "shadow").write_text("secret")
        (self.site / "shadow").chmod(0o600)
        (self.site / "public").write_text("root's, for all")
        error = self.assertRaises(UnreadableFilesError, self.copy)
        self.assertIn("shadow is not readable", error.message)
        self.assertNotIn("public", error.message)
        self.assertFalse((self.copies / "1/shadow").exists())

    def test_links_to_elsewhere_are_recorded_whoever_owns_the_target(self) -> None:
        for name in ("disk/uploads", "library", "site/node_modules", "site/inner"):
            (self.top / name).mkdir(parents=True)
        (self.top / "disk/settings").touch()
        links = {
            "uploads": "../disk/uploads",
            "settings": "uploads/../settings",
            "node_modules/library": "../../library",
            "inside": "inner",
            "shell": "/bin/sh",
            "log": "/dev/null",
            "dangling": "/nowhere",
        }
        for name, target in links.items():
            (self.site / name).symlink_to(target)
        self.give()
        expected = {f"{self.top}/{name}" for name in ("disk/uploads", "disk/settings", "library")}
        self.assertEqual(self.copy().copied.outside, expected)

    def test_file_renamed_during_the_copy_is_included(self) -> None:
        (self.site / "a").touch()
        (self.site / "log").write_text("lines")
        site, checks = self.site, iter([False, True])

        class Rotating(Event):
            """Renames a file between the directory's listing and the file's turn."""

            def is_set(self) -> bool:
                if next(checks, False):
                    (site / "log").rename(site / "log.1")
                return False

        with open_app_directory(str(site)) as source:
            TreeCopier(None, interrupt=Rotating()).copy(source, str(self.copies), "")
        self.assertEqual((self.copies / "log.1").read_text(), "lines")

    def test_later_copy_hard_links_only_unchanged_files(self) -> None:
        """A later copy hard-links only unchanged files, even if an mtime has been reset."""
        self.patch(live_copy, "CHANGING_SECONDS", 0)
        for name in ("kept", "changed"):
            (self.site / name).write_text("1")
            os.utime(self.site / name, (1, 1))
        self.give()
        first = self.copy()
        changed = self.site / "changed"
        before = changed.stat().st_ctime_ns
        while changed.stat().st_ctime_ns == before:  # the kernel's clock is coarse
            changed.write_text("2")
            os.utime(changed, (1, 1))
        second = self.copy("2", first)
        self.assertEqual((self.copies / "2/changed").read_text(), "2")
        self.assertEqual((self.copies / "1/changed").read_text(), "1")
        self.assertEqual((self.copies / "2/kept").stat().st_nlink, 2)
        self.assertEqual(second.copied.files, 2)


def content(top: Path) -> dict[str, object]:
    """Describe a tree: each entry's metadata, its content, and the first name of its inode."""
    found: dict[str, object] = {}
    first: dict[int, str] = {}
    for path in sorted(top.rglob("*")):
        status, name = path.lstat(), str(path.relative_to(top))
        body = os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes()
        same = first.setdefault(status.st_ino, name)
        found[name] = status.st_mode, status.st_uid, status.st_mtime_ns, body, same
    return found


def tick(top: Path) -> None:
    """Wait until the kernel's coarse clock gives a change another ctime."""
    top.touch()
    before = top.stat().st_ctime_ns
    while top.stat().st_ctime_ns == before:
        top.touch()


def change_at_random(random: Random, site: Path) -> None:
    for _ in range(12):
        one, other = (site.joinpath(*random.choices("abc", k=random.randint(1, 2))) for _ in "12")
        action, *arguments = random.choice(
            [
                *[(one.write_text, random.choice("xy"))] * 3,
                (os.mkdir, one),
                (os.unlink, one),
                (shutil.rmtree, one),
                (os.rename, one, other),
                (shutil.copy2, one, other),
                (os.link, os.path.realpath(one), other),
                (os.symlink, f"{site}/missing/{other.name}", one),
                (os.chmod, one, random.choice((0o700, 0o755))),
                (os.utime, one, (1, 1)),
            ]
        )
        with contextlib.suppress(OSError):
            action(*arguments)
    tick(site.parent)


class DifferenceTests(CopyingCase):
    """A copy that is made ahead, and brought up to date later."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(live_copy, "CHANGING_SECONDS", 0)

    def test_copy_equals_the_original_after_any_changes_and_earlier_ones_stay(self) -> None:
        random, earlier, expected = Random(1), None, {}
        for name in map(str, range(60)):
            change_at_random(random, self.site)
            self.copy(name, earlier, ahead=True)
            change_at_random(random, self.site)
            earlier = self.copy(name, earlier)
            expected[name] = content(self.site)
            inodes = {path.stat().st_ino for path in self.site.rglob("*") if path.is_file()}
            self.assertEqual(earlier.copied.files, len(inodes))
        for name, state in expected.items():
            self.assertEqual(content(self.copies / name), state)

    def test_equal_files_never_become_links_of_each_other(self) -> None:
        (self.site / "a").write_text("same")
        first = self.copy()
        (self.site / "a").rename(self.site / "b")
        shutil.copy2(self.site / "b", self.site / "a")
        self.copy("2", first)
        self.assertEqual(content(self.copies / "2"), content(self.site))

    def test_files_of_a_moved_directory_are_not_read_again(self) -> None:
        (self.site / "old").mkdir()
        (self.site / "old/photo").write_text("photo")
        first = self.copy()
        (self.copies / "1/old/photo").write_text("marked")
        (self.site / "old").rename(self.site / "new")
        self.copy("2", first)
        self.assertEqual((self.copies / "2/new/photo").read_text(), "marked")

    def test_files_are_shared_with_a_snapshot_from_before_indexes(self) -> None:
        (self.site / "a b").write_text("photo")
        first = self.copy()
        (self.copies / "1.index").unlink()
        (self.copies / "1.json").write_text('{"versions": {"a%20b": [1, 2]}}')
        self.copy("2", first)
        self.assertTrue((self.copies / "2/a b").samefile(self.copies / "1/a b"))

    def test_files_of_a_snapshot_with_a_json_index_are_not_read_again(self) -> None:
        (photo := self.site / "photo").write_text("photo")
        first, status, copy = self.copy(), photo.stat(), self.copies / "1/photo"
        copy.write_text("marked")
        version = [status.st_ino, status.st_dev, status.st_size, status.st_ctime_ns]
        index = [{"photo": [version, copy.stat().st_ino]}, {}]
        (self.copies / "1.index").write_text(json.dumps(index))
        self.copy("2", first)
        self.assertTrue((self.copies / "2/photo").samefile(copy))

    @skipUnless(os.geteuid() == 0, "only root has read-only releases")
    def test_packages_may_be_writable_in_one_pass_and_read_only_in_the_next(self) -> None:
        (package := self.site / "node_modules/left").mkdir(parents=True)
        os.chown(self.site, 0, SITE)
        for number, mode in enumerate((0o755, READ_ONLY_MODE, 0o755)):
            self.site.chmod(mode)
            for file in package.iterdir():
                file.unlink()
            (package / f"{number}.js").touch()
            self.copy()
            self.assertEqual(content(self.copies / "1"), content(self.site))

    def test_damaged_index_of_the_earlier_copy_is_ignored(self) -> None:
        (self.site / "photo").write_text("photo")
        first = self.copy()
        (self.copies / "1.index").write_bytes(SQLITE_HEADER + b"and no more" * 1000)
        self.copy("2", first)
        self.assertEqual(content(self.copies / "2"), content(self.site))

    def test_rows_that_only_the_log_has_got_since_are_included(self) -> None:
        file = self.site / "notes.db"
        with closing(sqlite3.connect(file)) as database:
            database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE notes (text)")
        os.utime(file, (1, 1))
        self.assertIn("notes.db", self.copy(ahead=True).copied.databases)
        with closing(sqlite3.connect(file, isolation_level=None)) as database:
            database.execute("INSERT INTO notes VALUES ('later')")
            self.copy()
        self.assertEqual(sqlite.check_and_count_rows(f"{self.copies}/1/notes.db"), {"notes": 1})


SITE_PROGRAM = """
import os, sqlite3, sys
if os.geteuid() == 0:
    os.setgroups([])
    os.setgid(int(sys.argv[2]))
    os.setuid(int(sys.argv[2]))
for name, mode, *statements in eval(sys.argv[1]):
    database = sqlite3.connect(name, isolation_level=None)
    database.execute(f"PRAGMA journal_mode={mode}")
    database.execute("CREATE TABLE notes (text)")
    database.execute("INSERT INTO notes VALUES ('first')")
    for one in statements:
        database.execute(one)
    globals()[name] = database
print(flush=True)
sys.stdin.read()
"""
"""Creates databases and keeps them open. Runs as a separate process, like a real site, because a
process that closes any descriptor of a file loses its locks on that file.
"""


def refuse_reflink(*_: object) -> None:
    raise OSError


class DatabaseTests(CopyingCase):
    """SQLite databases in the site's directory."""

    def run_site(self, *databases: tuple[str, ...]) -> int:
        """Start a site that opens databases, each given as name, journal mode and statements."""
        self.give()
        site = subprocess.Popen(
            [sys.executable, "-c", SITE_PROGRAM, repr(databases), str(SITE)],
            cwd=self.site,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.addCleanup(site.__exit__, None, None, None)
        assert site.stdout is not None
        self.assertEqual(site.stdout.readline(), b"\n")
        return site.pid

    def test_copy_has_exactly_the_committed_rows(self) -> None:
        """A copy has exactly the committed rows, with both WAL and rollback journals."""
        unfinished = ("BEGIN IMMEDIATE", "INSERT INTO notes VALUES ('unfinished')")
        self.run_site(("WAL", "WAL", *unfinished), ("DELETE", "DELETE", *unfinished))
        copied = self.copy().copied
        self.assertEqual({*copied.databases}, {"WAL", "DELETE"})
        self.assertEqual(sorted(os.listdir(self.copies / "1")), ["DELETE", "WAL"])
        for mode in ("WAL", "DELETE"):
            self.assertEqual(
                sqlite.check_and_count_rows(str(self.copies / "1" / mode)), {"notes": 1}
            )

    def test_locked_database_is_copied_with_its_log_while_the_site_is_paused(self) -> None:
        self.patch(sqlite, "LOCKED_TRIES_MAX", 1)
        locking = ("PRAGMA locking_mode=EXCLUSIVE", "INSERT INTO notes VALUES ('second')")
        copy = self.copy(workers=(self.run_site(("notes.db", "WAL", *locking)),))
        self.assertEqual(copy.copied.files, len(os.listdir(copy.directory)))
        check_sqlite_copies(*copy)
        with closing(sqlite3.connect(f"{copy.directory}/notes.db")) as restored:
            self.assertEqual(restored.execute("SELECT count(*) FROM notes").fetchone(), (2,))

    def test_stale_log_that_was_set_aside_is_not_replayed_into_the_live_database(self) -> None:
        live, aside = self.site / "live.db", self.site / ASIDE / "1/live.db"
        aside.parent.mkdir(parents=True)
        with closing(sqlite3.connect(live, isolation_level=None)) as database:
            database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE notes (text)")
            for end in ("", "-wal"):
                os.link(f"{live}{end}", f"{aside}{end}")
        with closing(sqlite3.connect(live, isolation_level=None)) as database:
            database.execute("INSERT INTO notes VALUES ('later')")
        self.give()
        copy = self.copy()
        for path in (live, Path(copy.directory, live.name)):
            with closing(sqlite3.connect(path)) as database:
                self.assertEqual(database.execute("SELECT * FROM notes").fetchall(), [("later",)])

    def test_database_that_another_program_keeps_changing_is_named(self) -> None:
        """SQLite can't read an encrypted database, and pausing the site doesn't stop the writer."""
        (self.site / "secret.db").write_bytes(os.urandom(4096))
        (self.site / "secret.db-wal").touch()
        self.give()
        log = self.site / "secret.db-wal"

        class Writing(Event):
            def is_set(self) -> bool:
                log.with_name("next").touch()
                log.with_name("next").replace(log)
                return False

        uid = self.site.stat().st_uid
        work = TreeCopier(ReadAccess(identity_of(uid), frozenset({uid})), interrupt=Writing())
        self.patch(fcntl, "ioctl", refuse_reflink)
        with open_app_directory(str(self.site)) as source:
            error = self.assertRaises(UnreadableFilesError, work.copy, source, str(self.copies), "")
        self.assertIn("secret.db is a database that another program keeps changing", error.message)

    def test_schema_in_a_newer_syntax_gets_a_snapshot(self) -> None:
        view = "CREATE VIEW later AS SELECT syntax OF THE FUTURE"
        newer = (
            "PRAGMA writable_schema=ON",
            f"INSERT INTO sqlite_schema VALUES ('view', 'later', 'later', 0, '{view}')",
        )
        self.run_site(("WAL", "WAL", *newer), ("DELETE", "DELETE", *newer))
        copy = self.copy()
        self.assertEqual(sqlite.check_and_count_rows(f"{copy.directory}/WAL"), {"notes": 1})
        self.assertEqual(sorted(os.listdir(copy.directory)), ["DELETE", "WAL"])
        check_sqlite_copies(*copy)

    def test_check_notices_a_changed_value(self) -> None:
        self.run_site(("notes.db", "WAL"))
        copy = self.copy()
        file = Path(copy.directory, "notes.db")
        file.write_bytes(file.read_bytes().replace(b"first", b"fir5t"))
        error = self.assertRaises(sqlite.DamagedDatabaseError, check_sqlite_copies, *copy)
        self.assertIn("notes.db is damaged: it differs", error.message)

    def test_check_notices_that_the_original_was_damaged(self) -> None:
        self.run_site(("notes.db", "DELETE", "CREATE INDEX by_text ON notes (text)"))
        with (self.site / "notes.db").open("r+b") as file:
            file.seek(2 * 4096)
            file.write(b"\xff" * 100)
        self.assertRaises(sqlite.DamagedDatabaseError, check_sqlite_copies, *self.copy())

    def test_half_a_database(self) -> None:
        """A file that merely starts with an SQLite header is copied as a plain file."""
        (self.site / "upload.db").write_bytes(SQLITE_HEADER + b"and no more")
        self.give()
        self.assertEqual(self.copy().copied.databases, {})
        copy = self.copies / "1/upload.db"
        self.assertEqual(copy.read_bytes(), SQLITE_HEADER + b"and no more")
