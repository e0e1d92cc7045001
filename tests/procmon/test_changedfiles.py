"""Detecting changes to an app's files."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.rolling.proven_settings import changed_since


class ChangedFilesTests(SynchronousTestCase):
    def test_changes_to_code_count_but_logs_and_git_do_not(self) -> None:
        """A change to code counts regardless of its mtime; changes to logs and .git don't."""
        top = Path(self.mktemp())
        for name in ("lib/a.js", "node_modules/express/index.js", ".git/HEAD", "logs/app.log"):
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text("")

        clock = Clock()

        def latest(name: str) -> float:
            return max(one.stat().st_ctime for one in (top, top / name))

        begun = max(one.stat().st_ctime for one in top.rglob("*"))
        self.assertFalse(changed_since(str(top), begun, clock))
        for name, counts in (("logs/app.log", False), (".git/HEAD", False), ("lib/a.js", True)):
            while latest(name) <= begun:  # file timestamps are coarse
                os.utime(top / name, (0, 0))
            self.assertEqual(changed_since(str(top), begun, clock), counts, name)
        self.assertTrue(changed_since(str(top / "missing"), begun, clock))
