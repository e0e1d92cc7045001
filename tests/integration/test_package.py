"""The Debian package, as ``scripts/build`` makes it."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from unittest import SkipTest

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.install import Machine
from ood.cli.systemd import Installation
from ood.common.paths import SYSTEM_HOME

ROOT = Path(__file__).parents[2]
BUILD_SECONDS_MAX = 1200
"""Only a hung build takes this long."""
WHERE = "import ood.proxy.client as client; print(client.__file__)"
CLASSES = """
from ood.net.stream import Stream
from ood.proxy.clientstream import ClientStream
print(Stream.write, ClientStream.write)
"""
"""One class is native, and the other inherits from it in another module."""


class PackageTests(SynchronousTestCase):
    def run_it(self, *command: str) -> str:
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=BUILD_SECONDS_MAX
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_packaged_python_imports_the_compiled_modules(self) -> None:
        """The packaged Python imports the compiled modules, not the source next to them."""
        python = os.environ.get("OOD_TEST_PYTHON")
        if python is None:
            raise SkipTest("OOD_TEST_PYTHON is not set")
        self.assertEqual(self.run_it(python, "-Ic", CLASSES).count("method 'write' of"), 2)

    def test_package_has_a_self_contained_ood_and_its_unit(self) -> None:
        """The package has a self-contained compiled ood and the unit ``ood install`` expects."""
        if not os.environ.get("OOD_TEST_COMPILED"):
            raise SkipTest("OOD_TEST_COMPILED is not set: building takes minutes")
        if shutil.which("dpkg-deb") is None:
            raise SkipTest("dpkg-deb is not installed")
        base = Path(self.mktemp()).absolute()
        self.run_it("sh", str(ROOT / "scripts/build"), str(base))
        [package] = base.glob("ood_*.deb")
        files = base / "files"
        self.run_it("dpkg-deb", "-x", str(package), str(files))
        self.assertIn(
            "ood/proxy/client.cpython-", self.run_it(f"{files}/opt/ood/bin/python", "-Ic", WHERE)
        )
        self.assertEqual(os.readlink(files / "usr/bin/ood"), "/opt/ood/bin/ood")
        machine = Machine(packaged_units=files / "usr/lib/systemd/system")
        installed = Installation(Path("/opt/ood/bin/twistd"), SYSTEM_HOME, None)
        self.assertIsNotNone(machine.packaged_unit(installed))
        found = subprocess.run(
            ["grep", "-rlI", "/ood-package[.]", str(files)], capture_output=True, check=False
        )
        self.assertEqual(found.stdout, b"")  # no build paths
