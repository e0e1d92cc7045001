"""Visitors are served whichever cluster machine they connect to."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import psutil

from tests.integration.cluster.case import ClusterCase, Visitor
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until

SITE = """
const { hostname } = require('os');
require('http').createServer((request, response) => {
  let bytes = 0;
  request.on('data', (data) => { bytes += data.length; });
  request.on('end', () => {
    response.end(`${hostname()} ${bytes} ${request.socket.remoteAddress}`);
  });
}).listen(process.env.PORT);
"""
"""Responds with its host name, the request body's size and the client's address."""


VISITORS = 4


def answers(visitors: Sequence[Visitor]) -> Counter[str]:
    """Count the visitors' responses by machine."""
    return Counter(text.split()[0] for visitor in visitors for text in tuple(visitor.texts))


def runs_site(process: psutil.Process) -> bool:
    try:
        return any(word.endswith("server.js") for word in process.cmdline())
    except psutil.NoSuchProcess:
        return False


class VisitorsTests(ClusterCase):
    @contextmanager
    def connect(self, machine: str) -> Iterator[Client]:
        """Open an external connection to a machine."""
        address = self.machines[machine].address
        with self.machines.client.network(), Client(80, "shop", address) as client:
            yield client

    def ask(self, machine: str, body: bytes | None = None, cookie: str = "") -> list[str]:
        """Request the site through a machine; return the words of the response."""
        with self.connect(machine) as client:
            answer = client.ask("/", body=body, headers={"Cookie": cookie} if cookie else {})
        return answer.body.decode().split()

    def configure(self, key: str, value: str) -> None:
        self.machines["server1"].ood("config", "--app", "shop", "--set", key, value)

    def cookie(self, machine: str, cookies: dict[str, str]) -> bool:
        """Store the cookie from a first visit to a machine; return whether one was set."""
        with self.connect(machine) as client:
            given = client.ask("/").headers.get("Set-Cookie", "")
        cookies[machine] = given.partition(";")[0]
        return bool(given)

    def visitors(self, machine: Machine) -> list[Visitor]:
        return [self.visit(machine.address) for _ in range(VISITORS)]

    def workers(self, machine: str) -> list[psutil.Process]:
        """Return the site's processes on a machine."""
        return [one for one in self.machines[machine].processes() if runs_site(one)]

    def test_visitors_are_served_through_any_machine_despite_losses(self) -> None:
        """Visitors are served through any machine, even as workers die or a machine is lost."""
        one, two, three = self.machines.values()
        one.add_script("shop", SITE, "--default")
        self.configure("machines", "server1,server2")
        client = self.machines.client.address
        wait_until(lambda: self.workers("server2") and not self.workers("server3"), "it runs")
        for name, on in (
            ("server1", {"server1"}),
            ("server2", {"server2"}),
            ("server3", {"server1", "server2"}),
        ):
            wait_until(lambda name=name, on=on: self.ask(name)[0] in on, f"{name} answers")
            said = self.ask(name, b"x" * 300_000)
            self.assertIn(said[0], on)
            self.assertEqual(said[1:], ["300000", client])

        self.configure("sticky", "cookie")
        cookies: dict[str, str] = {}
        for home in ("server1", "server2"):
            wait_until(lambda home=home: self.cookie(home, cookies), "there are cookies")
            for name in self.machines:
                self.assertEqual(self.ask(name, cookie=cookies[home])[0], home)

        self.configure("handoff", "never")  # so that dying workers lose no requests
        visitors = self.visitors(two)
        wait_until(lambda: answers(visitors)["server2"], "they are there")
        for worker in self.workers("server2"):
            worker.kill()
        wait_until(lambda: answers(visitors)["server1"], "another machine answers")
        before = answers(visitors)["server2"]
        wait_until(lambda: answers(visitors)["server2"] > before + 10, "they are back")
        for visitor in visitors:
            self.assertPleased(visitor)

        visitors = self.visitors(three)
        wait_until(
            lambda: answers(visitors)["server1"] and answers(visitors)["server2"], "both answer"
        )
        self.machines.unplug("server1")
        before = answers(visitors)["server2"]
        wait_until(lambda: answers(visitors)["server2"] > before + 100, "the other one goes on")
        for visitor in visitors:
            self.assertPleased(visitor)
