"""The Debian package under a real systemd, from installation to purge."""

from __future__ import annotations

import shutil
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.package.installed import STEPS
from tests.support import container
from tests.support.package import built_package


class InstalledTests(SynchronousTestCase):
    def test_app_keeps_its_data_through_update_restore_and_purge(self) -> None:
        package = built_package()
        if missing := container.lacks():
            self.skipTest(missing)
        for program in ("node", "pg_createcluster", "restic", "debconf"):
            if shutil.which(program) is None:
                self.skipTest(f"{program} is not installed")
        given = Path(self.mktemp()).absolute()
        given.mkdir()
        shutil.copy(package, given / "ood.deb")
        shutil.copy(str(shutil.which("node")), given)
        output = container.run("tests.integration.package.installed", {}, given)
        self.assertEqual(output.split(), [step.__name__ for step in STEPS])
