"""``ood doctor`` notices a service or a member of another version; few are refused."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood
from ood.version import STAMP
from tests.integration.cluster.case import MachinesCase
from tests.support.forks import PYTHON
from tests.support.ood import PROGRAMS, RunningOod, wait_until

OLD = "1.1.20270101000000.1767225600+gaaaaaaa"
NEW = "1.1.20270102000000.1767312000+gbbbbbbb"


def install_old(service: RunningOod) -> Path:
    """Give the service its own copy of ood, of version OLD; return the file that says so."""
    site = service.directory / "site-packages"
    shutil.copytree(Path(ood.__file__).parent, site / "ood", ignore=shutil.ignore_patterns("*.so"))
    (site / STAMP).write_text(OLD)
    service.environment["PYTHONPATH"] = str(site)
    return site / STAMP


def warnings(service: RunningOod) -> list[str]:
    findings = json.loads(service.run("--json", "doctor").stdout)["findings"]
    return [finding["text"] for finding in findings if finding["level"] == "warn"]


class StaleServiceTests(SynchronousTestCase):
    def test_doctor_warns_until_the_updated_service_restarts(self) -> None:
        service = RunningOod()
        self.addCleanup(service.close)
        stamp = install_old(service)
        service.start()
        wait_until(lambda: f"ood {OLD} is ready" in service.log(), "the service is ready")
        stamp.write_text(NEW)
        stale = f"ood {OLD} is running, but {NEW} is installed"
        self.assertIn(stale, warnings(service))
        service.stop()
        service.start()
        self.assertNotIn(stale, warnings(service))


class MixedClusterTests(MachinesCase):
    names = ("server1", "server2")

    def start_beside(self, version: str) -> None:
        current, old = self.machines.values()
        install_old(old).write_text(version)
        twistd = (PYTHON, str(PROGRAMS / "twistd"), "-n", "--pidfile=", "ood")
        # The fork server has already imported the current ood.
        self.patch(old, "_started", lambda log: old.popen(*twistd, stdout=log, stderr=log))
        old.start()
        current.start()
        current.ood("cluster", "create")

    def test_machine_older_than_the_last_release_is_refused(self) -> None:
        current, old = self.machines.values()
        self.start_beside("1.0.20270102045303.1798865583+g52b5ec9")
        with self.assertRaisesRegex(AssertionError, "upgrade every server to 1.1 first"):
            old.join(current)
        self.assertEqual([one["name"] for one in current.api("/cluster")["machines"]], ["server1"])
        current.ood("config", "-s", "audit", "false")

    def test_machine_of_another_version_joins_and_is_named(self) -> None:
        current, old = self.machines.values()
        self.start_beside(OLD)
        old.join(current)
        wait_until(lambda: current.sees(*self.names), "both machines answer")
        version = current.api("/version")["ood"]
        self.assertIn(f"server2 runs ood {OLD}, but this server runs {version}", warnings(current))
        self.assertIn("different versions of ood", current.run("cluster").stdout)
