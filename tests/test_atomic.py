"""Atomic file replacement."""

from __future__ import annotations

import errno
import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.common.atomic import replace_file, write_error_remedy


class ReplaceTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.directory.mkdir()
        self.path = self.directory / "file"

    def test_file_gets_its_content_and_mode_and_no_temporary_remains(self) -> None:
        """The file gets the requested content and mode, and no temporary file remains."""
        self.path.write_text("old")
        self.path.chmod(0o666)
        self.addCleanup(os.umask, os.umask(0o077))
        replace_file(self.path, b"new")
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)
        replace_file(self.path, b"newer", mode=0o644, durable=False)
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o644)
        self.assertEqual(self.path.read_bytes(), b"newer")
        self.assertEqual(list(self.directory.iterdir()), [self.path])

    def test_full_disk_hint_overrides_the_default_hint(self) -> None:
        """For a full disk or quota, the hint to free space overrides the default hint."""
        for number, wanted in (
            (errno.ENOSPC, "free some disk space"),
            (errno.EDQUOT, "free some disk space"),
            (errno.EACCES, "look at its owner"),
        ):
            error = OSError(number, os.strerror(number))
            self.assertEqual(write_error_remedy(error, "look at its owner"), wanted)

    def test_readers_keep_the_old_one(self) -> None:
        """A reader that has the file open keeps reading the old content."""
        self.path.write_text("old")
        with self.path.open() as reader:
            replace_file(self.path, b"new")
            self.assertEqual(reader.read(), "old")

    def test_a_link_in_its_way(self) -> None:
        """A symlink at the temporary file's path is not followed."""
        victim = self.directory / "victim"
        victim.write_text("mine")
        (self.directory / ".file.new").symlink_to(victim)
        self.assertRaises(OSError, replace_file, self.path, b"new")
        self.assertEqual(victim.read_text(), "mine")
