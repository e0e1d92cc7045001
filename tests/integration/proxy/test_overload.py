"""The queue with real workers and two proxy processes: it helps in a flood, and does no harm."""

from __future__ import annotations

import resource
import socket
import time
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.crawler import BROWSER, GPTBOT, Clients
from tests.support.ood import RunningOod, wait_until

HOST = "site.localhost"
OFFICE = "127.7.0.1"
"""Requests from 127.0.0.1 never wait."""
WEBSOCKET = "Connection: Upgrade\r\nUpgrade: websocket\r\n"


class HandedOffTests(SynchronousTestCase):
    handoff = "auto"

    def setUp(self) -> None:
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.ood("config", "--set", "edges", "2")
        script = Path(__file__).with_name("overload_backend.cjs").read_text()
        self.service.add_script("site", script, "--instances", "1")
        self.service.ood("config", "-a", "site", "-s", "handoff", self.handoff)
        self.service.ood("start", "site")

    def assert_all_served(self, count: int, line: str, fields: str = "", body: str = "") -> None:
        """Send requests from one address, and read nothing until all are sent."""
        request = f"{line} HTTP/1.1\r\nHost: {HOST}\r\n{fields}\r\n{body}".encode()
        with ExitStack() as stack:
            clients = []
            for _ in range(count):
                address = "127.0.0.1", self.service.http_port
                client = stack.enter_context(socket.create_connection(address, 20, (OFFICE, 0)))
                client.sendall(request)
                clients.append(client)
            for client in clients:
                received = b""
                while b"done" not in received:
                    data = client.recv(1 << 20)
                    self.assertTrue(data and not data.startswith(b"HTTP/1.1 5"), (line, data))
                    received = received[-4:] + data

    def test_requests_that_stay_open_all_reach_the_app_at_once(self) -> None:
        self.assert_all_served(2000, "GET /poll/2000")
        self.assert_all_served(2000, "GET /events/2000")
        self.assert_all_served(2000, "GET /socket/2000", WEBSOCKET)
        self.assert_all_served(50, "GET /download/50")
        self.assert_all_served(50, "POST /upload/50", "Content-Length: 1000000\r\n", "begun")
        self.assert_all_served(100, "GET /self/100")

    def test_slow_api_and_batch_are_served_in_full(self) -> None:
        self.assert_all_served(500, "GET /api/1000")
        self.assert_all_served(500, "POST /query/20", "Content-Length: 2\r\n", "{}")

    def assert_people_pass(self, agent: str, *, tunnelled: bool = False) -> None:
        """Flood at four times the capacity: without a queue, nobody is served after 2 s."""
        port = self.service.http_port
        crawler = Clients(port, HOST, "/query/100", 200, agent, "127.8", "http", addresses=20)
        crawler = replace(crawler, tunnelled=tunnelled)
        browsers = replace(crawler, rate=8, agent=BROWSER, network="127.9", addresses=100)
        with crawler.running(), browsers.running() as people:
            flooded = time.monotonic() + 4

            def served_promptly() -> list[float]:
                visits = [visit for visit in people.visits() if visit.status == 200]
                return [each.sent for each in visits if each.sent > flooded and each.seconds < 2]

            # What reached the app before the queue began takes longer on a busy machine.
            wait_until(served_promptly, "the app has worked off its backlog")
            settled = served_promptly()[0]

            def statuses() -> list[int]:
                return [visit.status for visit in people.visits() if visit.sent > settled]

            wait_until(lambda: len(statuses()) >= 10, "people have visited")
        self.assertEqual({*statuses()}, {200}, self.service.log())

    def test_people_pass_a_crawler(self) -> None:
        self.assert_people_pass(GPTBOT)

    def test_people_pass_a_crawler_that_poses_as_browsers(self) -> None:
        self.assert_people_pass(BROWSER)

    def test_people_pass_a_crawler_in_the_same_tunnel(self) -> None:
        self.service.ood("config", "-s", "trustedProxies", "127.0.0.1")
        self.service.ood("config", "-a", "site", "-s", "domains", "site.example")
        self.assert_people_pass(BROWSER, tunnelled=True)


class ProxiedTests(HandedOffTests):
    """The worker listens on a port, as programs other than Node.js do."""

    handoff = "never"
