"""Upgrading the last release to the current package under systemd needs no manual step."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.compat import LAST_RELEASE
from tests.support import container
from tests.support.package import built_package

ROOT = container.ROOT
BUILT = ROOT / ".venv-test" / "released"
"""Caches the packages of releases, which take minutes to build."""
BUILD_SECONDS_MAX = 1200
QUICK_BUILD = {"MYPYC_OPT_LEVEL": "0", "DPKG_DEB_COMPRESSOR_TYPE": "none"}


def run(*command: str | Path, cwd: Path = ROOT) -> None:
    """Run a command; fail the test if it fails."""
    done = subprocess.run(
        command,
        cwd=cwd,
        env={**os.environ, **FOR_REGISTRY, **QUICK_BUILD},
        capture_output=True,
        text=True,
        timeout=BUILD_SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"


def check_out(commit: str, target: Path) -> None:
    """Check out a release, with the history that determines its version."""
    run("git", "clone", "-q", "--shared", ROOT, target)
    run("git", "checkout", "-q", commit, cwd=target)


def build(commit: str, source: Path) -> Path:
    """Return a release's package; unless it is cached, build it from a checkout in ``source``."""
    target = BUILT / commit
    if not list(target.glob("ood_*.deb")):
        check_out(commit, source)
        run("sh", "scripts/build", target, cwd=source)
    (package,) = target.glob("ood_*.deb")
    return package


class UpgradeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.package = built_package()
        if missing := container.lacks():
            self.skipTest(missing)
        if subprocess.run(
            ["git", "cat-file", "-e", LAST_RELEASE], cwd=ROOT, check=False
        ).returncode:
            self.skipTest("the history has no releases")
        self.given = Path(tempfile.mkdtemp(prefix="ood-upgrade-", dir="/tmp"))
        self.given.chmod(0o755)  # Node is downloaded as a non-root user
        self.addCleanup(shutil.rmtree, self.given)

    def test_every_app_answers_after_the_upgrade(self) -> None:
        """Every app answers after the upgrade, and clients at most had to wait."""
        source, pip = self.given / "source", self.given / "pip"
        check_out(LAST_RELEASE, source)
        run("/usr/bin/python3", "-m", "venv", pip)
        run(pip / "bin/pip", "download", "-q", "-d", self.given / "wheels", f"{source}[node]")
        shutil.copy(build(LAST_RELEASE, self.given / "release"), self.given / "released.deb")
        shutil.copy(self.package, self.given / "now.deb")
        output = container.run("tests.integration.package.upgraded", {}, self.given)
        found = json.loads(output)
        self.assertEqual((found["missing"], found["failures"]), ([], []), output)
        self.assertEqual(found["changed"], [], f"the old service would load new files: {output}")
