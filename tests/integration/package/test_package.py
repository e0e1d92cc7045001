"""The Debian package, as ``scripts/build`` makes it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.server.install import Machine
from ood.cli.systemd import Installation
from ood.common.paths import SYSTEM_HOME
from tests.support.package import built_package

COMMAND_SECONDS_MAX = 300
"""Only a hung command takes this long."""
WHERE = "import ood.proxy.http1.client as client; print(client.__file__)"
CLASSES = """
from ood.net.stream import Stream
from ood.proxy.clientstream import ClientStream
print(Stream.write, ClientStream.write)
"""
"""One class is native, and the other inherits from it in another module."""


class PackageTests(SynchronousTestCase):
    def run_it(self, *command: str) -> str:
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=COMMAND_SECONDS_MAX
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_package_has_a_self_contained_ood_and_its_unit(self) -> None:
        """The package has a self-contained compiled ood and the unit ``ood install`` expects."""
        package = built_package()
        files = Path(self.mktemp()).absolute()
        self.run_it("dpkg-deb", "-x", str(package), str(files))
        python = f"{files}/opt/ood/bin/python"
        self.assertIn("ood/proxy/http1/client.cpython-", self.run_it(python, "-Ic", WHERE))
        self.assertEqual(self.run_it(python, "-Ic", CLASSES).count("method 'write' of"), 2)
        self.assertEqual(os.readlink(files / "usr/bin/ood"), "/opt/ood/bin/ood")
        machine = Machine(packaged_units=files / "usr/lib/systemd/system")
        installed = Installation(Path("/opt/ood/bin/twistd"), SYSTEM_HOME, None)
        self.assertIsNotNone(machine.packaged_unit(installed))
        found = subprocess.run(
            ["grep", "-rlI", "/ood-package[.]", str(files)], capture_output=True, check=False
        )
        self.assertEqual(found.stdout, b"")  # no build paths
