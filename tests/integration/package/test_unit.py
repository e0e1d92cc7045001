"""The unit that ``ood install`` writes, under a real systemd."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.systemd import UNIT_NAME, Installation, unit_text
from tests.integration.package.killed_unit import HOME
from tests.support import container
from tests.support.ood import PROGRAMS


class UnitTests(SynchronousTestCase):
    def test_workers_survive_a_kill_but_exit_when_the_unit_stops(self) -> None:
        """Workers survive a kill of the service, but exit when the unit is stopped."""
        if missing := container.lacks():
            self.skipTest(missing)
        node = shutil.which("node")
        installation = Installation(PROGRAMS / "twistd", Path(HOME), Path(node) if node else None)
        output = container.run(
            "tests.integration.package.killed_unit", {UNIT_NAME: unit_text(installation)}
        )
        found = json.loads(output)
        self.assertEqual(len(found["before"]), 2)
        self.assertEqual(found["after"], found["before"])
        self.assertEqual((found["failures"], found["closes"], found["left"]), ([], 0, []))
