"""Where the kernel can't isolate a clone, ood says so and makes one only on request."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.support.ood import UnprivilegedOod
from tests.support.sharedservice import SHORT_WAITS
from tests.support.sources import write_sources

SERVER = """
require('fs').appendFileSync(process.env.ORDERS, 'started\\n');
require('http').createServer((_, response) => response.end()).listen(process.env.PORT);
"""


class WithoutRootTests(SynchronousTestCase):
    def test_clone_needs_consent_and_spares_the_originals_files(self) -> None:
        with UnprivilegedOod(environment=SHORT_WAITS) as service:
            source, orders = service.directory / "source", service.directory / "orders"
            write_sources(source, {"server.js": SERVER})
            orders.touch()
            service.ood("init", "shop", str(source), "--env", f"ORDERS={orders}")
            for command in (("clone", "shop", "staging"), ("update", "shop", "--rehearse")):
                self.assertRegex(service.run(*command).stderr, "(?s)can't isolate.*--unisolated")
                service.ood(*command, "--unisolated")
            self.assertEqual(orders.read_text(), "")
            self.assertTrue((service.home / "apps/staging/data/orders").exists())
