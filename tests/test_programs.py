"""Running programs to completion: their user, directory and environment."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from unittest import skipUnless

from twisted.trial.unittest import SynchronousTestCase

from ood.common.programs import run_program
from ood.common.userfiles import UserIdentity, user_of


class ProgramTests(SynchronousTestCase):
    def test_program_gets_a_clean_environment_and_directory(self) -> None:
        """A program gets a clean environment and directory, not the caller's."""
        self.patch(os, "environ", {**os.environ, "LD_PRELOAD": "/nowhere.so"})
        done = run_program(["sh", "-c", "cat; env | sort; pwd"], text="given\n", timeout=20)
        self.assertEqual(done.stdout.splitlines()[0], "given")
        self.assertNotIn("LD_PRELOAD", done.stdout + done.stderr)
        self.assertEqual(done.stdout.splitlines()[-1], "/")

    @skipUnless(os.geteuid() == 0, "only root becomes somebody else")
    def test_file_that_another_user_can_change_runs_as_that_user(self) -> None:
        """A file that another user can change runs as that user, in a cwd they can enter."""
        top = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, top)
        script = top / "script"
        script.write_text("#!/bin/sh\nid -u\nid -G")
        script.chmod(0o755)
        self.assertIsNone(user_of(script))
        os.chown(script, 64_101, 64_101)
        self.assertIsNone(user_of(script), "nobody but root comes there")
        user = UserIdentity(64_101, 64_102, (64_103,))
        self.assertRaises(PermissionError, run_program, [str(script)], user=user, cwd=str(top))
        done = run_program([str(script)], user=user, timeout=20)
        self.assertEqual(done.stdout.split(), ["64101", "64102", "64103"])
        top.chmod(0o755)
        found = user_of(script)
        assert found is not None
        self.assertEqual(found.uid, 64_101)
