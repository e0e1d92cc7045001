"""Loaded code is most of ood's memory, so processes must not import what they don't use."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.ports import free_port

ROOT = Path(__file__).parent.parent
ON_DEMAND = (
    "click",
    "dns",
    "ood.balancer.engines",
    "ood.balancer.admin",
    "ood.certs.manager",
    "ood.cli",
    "ood.cluster",
    "ood.deploy.draft",
    "ood.deploy.releases.installation",
    "ood.proxy.machines",
    "ood.raft",
    "prometheus_client",
    "rich",
    "treq",
    "twisted.internet.endpoints",
    "twisted.names",
    "twisted.web.client",
    "yaml",
)
"""Packages that the service doesn't need until their feature is used."""
SERVICE_ONLY = (
    "ood.api",
    "ood.backups",
    "ood.certs.service",
    "ood.control",
    "ood.databases",
    "ood.detect",
    "ood.persistent_files",
    "ood.snapshots",
    "sqlite3",
    "twisted.web",
)
"""Packages imported after the helper forks, since earlier pages are copied on write."""
SERVICE = """
import sys
from ood.service import Options, makeService

options = Options()
options.parseOptions(sys.argv[1:])
service = makeService(options)
from twisted.internet import reactor

def stop():
    print(*sys.modules)
    service.stopService().addBoth(lambda _: reactor.stop())

service.startService()
reactor.callWhenRunning(stop)
reactor.run()
"""
HELPER = """
import sys
from ood.service import start_helper

_, store = start_helper()
store.end()
print(*sys.modules)
"""


def among(modules: Iterable[str], packages: Iterable[str]) -> list[str]:
    return sorted({*modules} & {*packages})


class ImportTests(SynchronousTestCase):
    def modules_of(self, program: str, *arguments: str) -> list[str]:
        command = [sys.executable, "-c", program, *arguments]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.split()

    def test_idle_service_imports_nothing_that_is_loaded_on_demand(self) -> None:
        home = Path(self.mktemp()).absolute()
        ports = {"http": 0, "https": 0, "api": free_port()}
        options = [f"--{name}-port={port}" for name, port in ports.items()]
        modules = self.modules_of(SERVICE, f"--home={home}", *options)
        self.assertEqual(among(modules, SERVICE_ONLY), sorted(SERVICE_ONLY))
        self.assertEqual(among(modules, ON_DEMAND), [])

    def test_programs_that_unpack_archives_start_without_twisted(self) -> None:
        programs = "ood.deploy.archives.program, ood.deploy.nodes.remote"
        self.assertNotIn("twisted", self.modules_of(f"import sys, {programs}; print(*sys.modules)"))

    def test_helper_and_edges(self) -> None:
        modules = self.modules_of(HELPER)
        self.assertIn("ood.proxy.forwarding.exchange", modules)
        self.assertEqual(among(modules, (*ON_DEMAND, *SERVICE_ONLY)), [])
