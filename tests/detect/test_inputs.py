"""A change of anything that an analysis has looked at outdates its facts."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.common.userfiles import identity_of
from ood.detect.analyzer import inputs
from ood.detect.directory import DiskFiles
from tests.support.ood import wait_until


class InputTests(SynchronousTestCase):
    def setUp(self):
        self.root = Path(self.mktemp()).absolute() / "app"
        for directory in ("lib/empty", "node_modules/big"):
            (self.root / directory).mkdir(parents=True)
        for name in ("lib/a.js", "lib/notes.log", "../shared.js"):
            (self.root / name).write_text("")
        (self.root / "link.js").symlink_to("../shared.js")

    def analyse(self):
        recorder = inputs.InputRecorder(str(self.root))
        files = DiskFiles(self.root, on_access=recorder.note)
        for name in (*files.walk(""), "../.env"):
            if not name.endswith(".log"):
                files.text(name)
        return recorder.inputs()

    def outdates(self, name):
        wait_until(self.analyse, "the last change is old enough")
        found = self.analyse()
        (self.root / name).write_text("changed")
        return not inputs.are_unchanged(found, str(self.root), identity_of(os.getuid()))

    def test_edited_new_and_formerly_missing_files_count(self):
        for name in ("lib/a.js", "lib/empty/new.js", "../.env", "../shared.js", "lib/\udcff.js"):
            self.assertTrue(self.outdates(name), name)

    def test_files_that_were_not_read_do_not_count(self):
        for name in ("lib/notes.log", "node_modules/big/index.js"):
            self.assertFalse(self.outdates(name), name)

    def test_a_file_that_has_only_just_changed_is_not_trusted(self):
        self.patch(inputs, "TICK_NANOSECONDS", 10**12)
        self.assertIsNone(self.analyse())

    def test_too_many_paths_are_not_kept(self):
        self.patch(inputs, "TICK_NANOSECONDS", 0)
        self.patch(inputs, "PATHS_BYTES_MAX", 10)
        self.assertIsNone(self.analyse())
