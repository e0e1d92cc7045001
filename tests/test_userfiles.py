"""File access in directories that users other than root can modify."""

from __future__ import annotations

import errno
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from unittest import skipUnless

from twisted.trial.unittest import SynchronousTestCase

from ood.common import userfiles

ANN, BOB = 64_101, 64_102
"""Uids without accounts; the kernel needs only the numbers."""

READS = """
import os, sys
from ood.common import userfiles
content = userfiles.read_file(sys.argv[1], 99).decode()
try:
    open(sys.argv[1]).close()
    print(content)
except PermissionError:
    print("denied", content, userfiles.names_in(os.path.dirname(sys.argv[1])))
"""

as_root = skipUnless(os.geteuid() == 0, "only root becomes somebody else")


class Trees(SynchronousTestCase):
    """Provides a root-owned directory that everyone can traverse."""

    def setUp(self) -> None:
        self.top = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o755)

    def directory(self, path: str, uid: int = 0, mode: int = 0o755) -> Path:
        made = self.top / path
        made.mkdir()
        os.chown(made, uid, uid)
        made.chmod(mode)
        return made

    def file(self, path: str, uid: int = 0, mode: int = 0o644) -> Path:
        made = self.top / path
        made.write_text(path)
        os.chown(made, uid, uid)
        made.chmod(mode)
        return made

    def read(self, path: Path) -> str:
        with open(userfiles.open_file(path)) as file:
            return file.read()


class OrdinaryTests(Trees):
    def test_own_links_relative_paths_and_new_files_work_as_usual(self) -> None:
        """Links, relative paths and new files work as without this module, for every user."""
        site = self.directory("site", os.geteuid())
        self.file("site/page", os.geteuid(), 0o600)
        (site / "current").symlink_to("../site")
        (self.top / "whole").symlink_to(site / "current")
        self.assertEqual(self.read(self.top / "whole/./current/../site/page"), "site/page")
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(site)
        self.assertEqual(self.read(Path("page")), "site/page")
        os.close(userfiles.open_file(site / "new", os.O_WRONLY | os.O_CREAT, 0o640))
        self.assertEqual((site / "new").stat().st_uid, os.geteuid())
        with userfiles.open_directory(self.top / "whole") as handle:
            self.assertEqual(sorted(os.listdir(handle)), ["current", "new", "page"])

    def test_errors_name_the_path(self) -> None:
        """Errors for missing files and symlink loops name the requested path."""
        (self.top / "circle").symlink_to("circle")
        for name, number in (
            ("missing", errno.ENOENT),
            ("missing/page", errno.ENOENT),
            ("circle", errno.ELOOP),
        ):
            path = self.top / name
            error = self.assertRaises(OSError, userfiles.open_file, path)
            self.assertEqual((error.errno, error.filename), (number, str(path)))

    def test_special_files_are_refused_without_blocking(self) -> None:
        """FIFOs, devices and directories are refused, without blocking."""
        os.mkfifo(self.top / "pipe")
        self.assertRaises(IsADirectoryError, userfiles.open_file, self.top)
        for path in (self.top / "pipe", Path("/dev/zero")):
            error = self.assertRaises(OSError, userfiles.open_file, path)
            self.assertEqual(error.errno, errno.EINVAL)


@as_root
class RightsTests(Trees):
    def setUp(self) -> None:
        super().setUp()
        self.secret = self.file("secret", 0, 0o600)
        self.home = self.directory("home", ANN, 0o700)

    def refused(self, path: Path) -> None:
        self.assertRaises(PermissionError, userfiles.open_file, path)
        self.assertEqual((os.geteuid(), self.secret.read_text()), (0, "secret"))

    def test_links_lead_where_their_owner_could_go(self) -> None:
        """A user can't reach root's files by a symlink anywhere in the path or a hard link."""
        (self.home / "file").symlink_to(self.secret)
        (self.home / "directory").symlink_to(self.top)
        os.link(self.secret, self.home / "same")
        (self.top / "made-by-root").symlink_to(self.home / "file")
        for path in ("home/file", "home/directory/secret", "home/same", "made-by-root"):
            self.refused(self.top / path)

    def test_access_uses_the_rights_of_the_directory_owner(self) -> None:
        """Access uses the directory owner's rights, or the parent's owner's if that is root."""
        self.directory("home/bob", BOB, 0o700)
        self.file("home/bob/page", BOB, 0o600)
        self.directory("home/root")
        self.file("home/root/page")
        self.file("home/root/secret", 0, 0o600)
        self.file("home/own", ANN, 0o600)
        self.assertEqual(self.read(self.home / "own"), "home/own")
        self.assertEqual(self.read(self.home / "root/page"), "home/root/page")
        self.assertEqual(userfiles.owner_of(self.home / "root/page"), ANN)
        self.assertEqual(userfiles.owner_of(self.home), ANN)
        self.assertEqual(userfiles.owner_of(self.secret), 0)
        self.assertEqual(self.read(self.home / "bob/page"), "home/bob/page")
        self.assertEqual(userfiles.owner_of(self.home / "bob"), BOB)
        self.refused(self.home / "root/secret")
        (self.home / "link").symlink_to("bob/page")
        self.refused(self.home / "link")

    def test_behind_a_closed_directory(self) -> None:
        """A site is reachable below a root-owned directory that its owner can't traverse."""
        self.directory("closed", 0, 0o700)
        self.directory("closed/site", ANN, 0o700)
        self.file("closed/site/page", ANN, 0o600)
        self.assertEqual(self.read(self.top / "closed/site/page"), "closed/site/page")

    def test_owner_of_each_entry_counts_in_a_shared_directory(self) -> None:
        """In a shared writable directory, each entry's owner counts, including root."""
        for name, mode in (("sticky", 0o1777), ("group", 0o2775)):
            shared = self.directory(name, 0, mode)
            self.file(f"{name}/own", 0, 0o600)
            (shared / "link").symlink_to(self.secret)
            os.chown(shared / "link", BOB, BOB, follow_symlinks=False)
            self.assertEqual(self.read(shared / "own"), f"{name}/own")
            self.refused(shared / "link")
            with userfiles.open_directory(shared) as handle:
                self.assertRaises(PermissionError, os.open, "own", os.O_RDONLY, dir_fd=handle)

    def test_new_file_belongs_to_the_owner_and_cannot_be_redirected(self) -> None:
        """A new file belongs to the directory's owner and can't be redirected by a symlink."""
        (self.home / "out").symlink_to(self.top)
        flags = os.O_WRONLY | os.O_CREAT
        os.close(userfiles.open_file(self.home / "log", flags))
        self.assertEqual((self.home / "log").stat().st_uid, ANN)
        self.assertRaises(PermissionError, userfiles.open_file, self.home / "out/log", flags)

    def test_open_directory_stays_the_same_when_swapped_for_a_symlink(self) -> None:
        (self.home / "site").mkdir()
        os.chown(self.home / "site", ANN, ANN)
        with userfiles.open_parent(self.home / "site/secret") as (above, name):
            (self.home / "site").rename(self.home / "aside")
            (self.home / "site").symlink_to(self.top)
            self.assertRaises(FileNotFoundError, os.stat, name, dir_fd=above)

    def test_user_is_switched_for_one_thread_only(self) -> None:
        """``acting_as`` switches user and groups for one thread only, then restores them."""
        identity = userfiles.UserIdentity(ANN, ANN, (BOB,))
        self.file("for-bob", 0, 0o640)
        os.chown(self.top / "for-bob", 0, BOB)
        seen: list[str] = []
        before = os.getgroups()
        begin, read = threading.Event(), threading.Event()

        def other() -> None:
            begin.wait(10)
            seen.append(self.secret.read_text())
            read.set()

        thread = threading.Thread(target=other)
        thread.start()
        with userfiles.acting_as(identity):
            self.assertRaises(PermissionError, self.secret.read_text)
            self.assertEqual((self.top / "for-bob").read_text(), "for-bob")
            with userfiles.acting_as(userfiles.UserIdentity(0, 0, ())):
                self.assertRaises(PermissionError, self.secret.read_text)
            begin.set()
            read.wait(10)
        thread.join()
        self.assertEqual((seen, os.getgroups()), (["secret"], before))

    def test_socket_is_reached_with_the_rights_of_its_owner(self) -> None:
        """A socket is reached by its short name in an open directory, with its owner's rights."""
        with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
            server.bind(str(self.top / "server"))
            (self.top / "server").chmod(0o600)
            server.listen()
            (self.home / "link").symlink_to(self.top / "server")
            with userfiles.open_parent(self.home / "link") as (above, name):
                way = f"/proc/self/fd/{above}/{name}"
                self.assertRaises(PermissionError, client.connect, way)
            with userfiles.open_parent(self.top / "server") as (above, name):
                client.connect(f"/proc/self/fd/{above}/{name}")

    def test_key_of_root_in_a_user_directory_is_readable_but_no_other_file(self) -> None:
        """A key that root created in a user's directory is readable; other root files aren't."""
        ssl = self.directory("home/ssl", 0, 0o700)
        self.file("home/ssl/key", 0, 0o600)
        self.file("home/own", ANN, 0o600)
        (self.home / "by-root").symlink_to(self.secret)
        (self.home / "by-ann").symlink_to(self.secret)
        os.chown(self.home / "by-ann", ANN, ANN, follow_symlinks=False)
        os.link(self.secret, self.home / "same")
        for path in (ssl / "key", self.home / "own"):
            os.close(userfiles.open_file(path, keys=True))
        for name in ("by-ann", "same"):
            self.assertRaises(PermissionError, userfiles.open_file, self.home / name, keys=True)
        (self.home / "same").unlink()
        os.close(userfiles.open_file(self.home / "by-root", keys=True))
        self.refused(ssl / "key")

    @skipUnless(shutil.which("setpriv"), "there is no setpriv")
    def test_files_are_read_as_their_owner_without_root_overrides(self) -> None:
        """Without root's overrides, as on NFS, files are read with the owner's rights."""
        self.directory("home/site", ANN, 0o700)
        self.file("home/site/page", ANN, 0o600)
        path = self.home / "site/page"
        rights = ("setpriv", "--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all")
        self.assertEqual(self.told(*rights, path), "denied home/site/page ['page']\n")

    @skipUnless(shutil.which("setpriv"), "there is no setpriv")
    def test_without_other_users(self) -> None:
        """In a container where root can't switch users, files are read as root."""
        path = self.file("home/page", ANN, 0o600)
        (self.home / "link").symlink_to(self.secret)
        rights = ("setpriv", "--bounding-set=-setuid", "--inh-caps=-all")
        self.assertEqual(self.told(*rights, path), "home/page\n")
        self.assertEqual(self.told(*rights, self.home / "link"), "secret\n")

    def told(self, *command: str | Path) -> str:
        """Run READS under a wrapper command on the last argument; return its output."""
        *rights, path = command
        done = subprocess.run(
            (*rights, sys.executable, "-c", READS, path), check=True, capture_output=True, text=True
        )
        return done.stdout
