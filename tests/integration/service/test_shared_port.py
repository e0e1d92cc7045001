"""Another program has a public port on one address, as Tailscale Serve does."""

from __future__ import annotations

import socket

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import RunningOod


class SharedPortTests(SynchronousTestCase):
    def test_service_starts_on_the_other_addresses(self) -> None:
        service = RunningOod()
        self.addCleanup(service.close)
        for port in (service.http_port, service.https_port):
            self.addCleanup(socket.create_server(("127.0.0.2", port)).close)
        service.start()
        self.assertEqual(get(service.http_port, "nobody.test", address="127.0.0.1").status, 404)
        self.assertEqual(service.json("problems")["problems"], [])
        self.assertNotIn("is in use", service.run("doctor").stdout)
