"""Requests that Node answers by itself, against the whole service."""

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import Client
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

SERVER = "require('http').createServer((q, r) => r.end(`${process.pid}`)).listen(process.env.PORT);"


class UnusualRequestTests(SynchronousTestCase):
    def test_unknown_expectation_is_logged_and_the_worker_lives_on(self) -> None:
        service = shared_service(self)
        service.add_script("plain", SERVER, "-s", "accessLog", "common")
        with Client(service.http_port, "plain.localhost") as client:
            pid = client.ask().body
            self.assertEqual(417, client.ask("/odd", headers={"Expect": "other"}).status)
            line = '"GET /odd HTTP/1.1" 417'
            wait_until(lambda: line in service.ood("log", "plain", "--access"), "it is logged")
            self.assertEqual(pid, client.ask().body)
        self.assertNotIn("ignored a report", service.ood("log", "plain"))
