"""Only regular files below the root can be opened."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from shutil import rmtree
from unittest import SkipTest

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.static.paths import parse_static_path
from ood.proxy.static.files import DocumentRoot, StaticFile, UnreadableError
from tests.support.descriptors import open_descriptors


class RootTests(SynchronousTestCase):
    """A document root next to a secret directory with a similar name."""

    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-files-"))
        self.addCleanup(rmtree, self.home)
        self.root = self.home / "www"
        (self.root / "sub").mkdir(parents=True)
        (self.root / "a.txt").write_text("inside")
        (self.root / "sub" / "b.txt").write_text("below")
        (self.home / "www-secret").mkdir()
        (self.home / "www-secret" / "c.txt").write_text("beside")
        self.before = open_descriptors()

    def tearDown(self) -> None:
        self.assertEqual(open_descriptors(), self.before)

    def open(self, path: str) -> StaticFile | None:
        with DocumentRoot(str(self.root)) as root:
            return root.open(path.encode())

    def content(self, path: str) -> bytes:
        file = self.open(path)
        assert file is not None
        try:
            return file.read(0, file.size)
        finally:
            file.close()
            file.close()

    def test_files_are_found_through_symlinks_inside_the_root(self) -> None:
        """Files and directories are found, including through symlinks that stay inside the root."""
        (self.root / "link.txt").symlink_to("sub/b.txt")
        (self.root / "whole").symlink_to(self.root / "sub")
        self.assertEqual(self.content("a.txt"), b"inside")
        self.assertEqual(self.content("link.txt"), b"below")
        self.assertEqual(self.content("whole/b.txt"), b"below")
        self.assertIsNone(self.open("sub"))
        self.assertIsNone(self.open(""))

    def test_links_that_leave(self) -> None:
        """A symlink to a file or directory outside the root is treated as missing."""
        (self.root / "absolute").symlink_to("/etc/passwd")
        (self.root / "relative").symlink_to("../www-secret/c.txt")
        (self.root / "directory").symlink_to("../www-secret")
        (self.root / "up").symlink_to("..")
        (self.root / "chain").symlink_to("up")
        for path in (
            "absolute",
            "relative",
            "directory/c.txt",
            "directory",
            "up",
            "chain/a.txt",
            "up/www/../www-secret/c.txt",
            "/etc/passwd",
            "../www-secret/c.txt",
            "..",
        ):
            self.assertRaises(OSError, self.open, path)

    def test_link_does_not_show_a_hidden_file(self) -> None:
        for number, name in enumerate((".env", ".git/config", "node_modules/.pnpm/a/.npmrc")):
            self.assertRaises(FileNotFoundError, self.open, self.linked(name, f"link{number}"))
        for number, name in enumerate((".releases/2/a.txt", "node_modules/.pnpm/a/a.js")):
            self.assertEqual(name.encode(), self.content(self.linked(name, f"public{number}")))

    def linked(self, name: str, link: str) -> str:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(name)
        (self.root / link).symlink_to(name)
        return link

    def test_symlink_that_leaves_and_reenters_the_root_is_followed(self) -> None:
        """A symlink that leaves the root and comes back in is followed."""
        (self.root / "round").symlink_to("../www/a.txt")
        self.assertEqual(self.content("round"), b"inside")

    def test_pipes_devices_and_loops_are_missing_without_blocking(self) -> None:
        """Pipes, devices and symlink loops are treated as missing, without blocking."""
        os.mkfifo(self.root / "pipe")
        (self.root / "device").symlink_to("/dev/zero")
        (self.root / "loop").symlink_to("loop")
        for path in ("pipe", "device", "gone", "a.txt/x", "loop", "x" * 300):
            self.assertRaises(FileNotFoundError, self.open, path)

    def test_file_that_is_not_world_readable_is_not_served(self) -> None:
        """A file that isn't world-readable is not served, even when running as root."""
        (self.root / "a.txt").chmod(0o600 if os.geteuid() == 0 else 0)
        self.assertRaises(UnreadableError, self.open, "a.txt")

    def test_files_in_a_private_directory_are_not_served(self) -> None:
        """Files in a directory that isn't world-searchable are not served."""
        (self.root / "sub").chmod(0o750)
        if os.geteuid() == 0:
            with self.assertRaises(UnreadableError):
                self.open("sub/b.txt")
        self.assertEqual(b"inside", self.content("a.txt"))

    def test_root_by_a_link_astray(self) -> None:
        """A symlink, which anyone may own, can't turn a private directory into a site."""
        if os.geteuid() != 0:
            raise SkipTest("only root gets into the directories of others")
        self.home.chmod(0o755)
        vault = self.home / "vault"
        (vault / "in").mkdir(parents=True)
        (vault / "in" / "a.txt").write_text("secret")
        vault.chmod(0o700)
        self.root.rename(self.home / "old")
        self.root.symlink_to(vault / "in")
        with self.assertRaises(PermissionError):
            self.open("a.txt")
        vault.chmod(0o711)
        self.assertEqual(b"secret", self.content("a.txt"))

    def test_root_by_a_link(self) -> None:
        """The root itself may be a symlink, for example to the current release."""
        (self.home / "current").symlink_to("www")
        with DocumentRoot(str(self.home / "current")) as root:
            file = root.open(b"a.txt")
        assert file is not None
        file.close()

    def test_root_that_is_no_directory_raises_an_error(self) -> None:
        """A root that is missing or is a regular file raises an error."""
        self.assertRaises(OSError, DocumentRoot, str(self.home / "gone"))
        self.assertRaises(OSError, DocumentRoot, str(self.root / "a.txt"))

    def test_file_system_root_works_as_a_root(self) -> None:
        self.home.chmod(0o755)
        with DocumentRoot("/") as root:
            file = root.open(bytes(self.root / "a.txt").lstrip(b"/"))
        assert file is not None
        file.close()

    def test_current_precompressed_sibling_replaces_the_file(self) -> None:
        """The first precompressed sibling that exists and isn't older replaces the file."""
        (self.root / "a.txt.gz").write_bytes(b"gz")
        (self.root / "a.txt.br").write_bytes(b"older")
        times = (self.root / "a.txt").stat().st_mtime_ns
        os.utime(self.root / "a.txt.gz", ns=(times, times))
        os.utime(self.root / "a.txt.br", ns=(times - 1, times - 1))
        (self.root / "a.txt.zst").mkdir()
        siblings = [("br", b".br"), ("zstd", b".zst"), ("gzip", b".gz")]
        with DocumentRoot(str(self.root)) as root:
            file = root.open(b"a.txt")
            assert file is not None
            self.assertEqual(root.use_precompressed(b"a.txt", file, siblings[:2]), "")
            self.assertEqual(file.read(0, 10), b"inside")
            self.assertEqual(root.use_precompressed(b"a.txt", file, siblings), "gzip")
        self.assertEqual((file.size, file.read(0, 10)), (2, b"gz"))
        file.close()

    def test_variant_with_whole_seconds(self) -> None:
        """A copy of the original's time without its fraction doesn't make a variant older."""
        second = 1_700_000_000
        os.utime(self.root / "a.txt", (second + 0.5, second + 0.5))
        (self.root / "a.txt.br").write_bytes(b"br")
        for seconds, coding in ((second, "br"), (second - 1, ""), (second + 0.25, "")):
            os.utime(self.root / "a.txt.br", (seconds, seconds))
            with DocumentRoot(str(self.root)) as root:
                file = root.open(b"a.txt")
                assert file is not None
                self.addCleanup(file.close)
                self.assertEqual(root.use_precompressed(b"a.txt", file, [("br", b".br")]), coding)

    def test_no_target_reaches_a_directory_next_to_the_root(self) -> None:
        for target in (b"/../www-secret/c.txt", b"/%2e%2e/www-secret/c.txt", b"/..%2fwww-secret"):
            self.assertIsNone(parse_static_path(target))
