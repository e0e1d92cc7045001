"""Shared fixtures for multi-machine tests: the machines, a site and its visitors."""

from __future__ import annotations

import threading
from typing import Any

from twisted.trial.unittest import SkipTest, TestCase

from tests.support.http import Client
from tests.support.machines import Machine, Machines, why_not
from tests.support.ood import wait_until
from tests.support.pacing import paced

SITE = "require('http').createServer((q, s) => s.end('hello')).listen(process.env.PORT)"
PAUSE_SECONDS = 0.02
"""Pause between a visitor's requests, so that six visitors do not become a load test."""


class Visitor:
    """An external client that requests a site continuously.

    :param keeps: reuse one connection while it lasts, instead of one per request.
    :ivar texts: bodies of successful responses.
    :ivar failures: errors and unsuccessful responses.
    :ivar connections: number of connections opened.
    """

    def __init__(self, machines: Machines, address: str, host: str, *, keeps: bool) -> None:
        self.texts: list[str] = []
        self.failures: list[str] = []
        self.connections = 0
        self._network = machines.client.network
        self._address = address
        self._host = host
        self._keeps = keeps
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._visit, daemon=True)
        self._thread.start()

    def _visit(self) -> None:
        with self._network():
            for _ in paced(self._end, PAUSE_SECONDS):
                try:
                    with Client(80, self._host, self._address) as client:
                        self.connections += 1
                        self._ask(client)
                        for _ in paced(self._end, PAUSE_SECONDS) if self._keeps else ():
                            self._ask(client)
                except OSError as error:
                    self.failures.append(repr(error))

    def _ask(self, client: Client) -> None:
        answer = client.ask()
        if answer.status == 200:
            self.texts.append(answer.body.decode())
        else:
            self.failures.append(f"{answer.status} {answer.body!r}")

    def leave(self) -> None:
        self._end.set()
        self._thread.join()


class MachinesCase(TestCase):
    """Machines in a private network, with ood not yet started.

    :cvar programs: programs needed besides ood.
    :cvar disks: whether each machine has a disk and system users of its own.
    """

    names: tuple[str, ...] = ("server1", "server2", "server3")
    programs: tuple[str, ...] = ("etcd",)
    disks = False

    def setUp(self) -> None:
        reason = why_not(*self.programs)
        if reason:
            raise SkipTest(reason)
        self.machines = Machines(*self.names, disks=self.disks)
        self.addCleanup(self.machines.close)

    def visit(self, address: str, host: str = "shop", *, keeps: bool = False) -> Visitor:
        visitor = Visitor(self.machines, address, host, keeps=keeps)
        self.addCleanup(visitor.leave)
        return visitor

    def history(self, machine: Machine, kind: str) -> list[dict[str, Any]]:
        """Return the actions of a kind, newest first, once all of them have ended."""
        found: list[dict[str, Any]] = []

        def have_ended() -> bool:
            actions = machine.api("/actions")["actions"]
            found[:] = [action for action in actions if action["kind"] == kind]
            return bool(found) and all(action["outcome"] != "running" for action in found)

        wait_until(have_ended, f"the history has the outcome of {kind}")
        return found

    def assertPleased(self, visitor: Visitor) -> None:
        """Stop the visitor and check that it got responses and no failures."""
        visitor.leave()
        self.assertEqual(visitor.failures, [])
        self.assertTrue(visitor.texts)


class ClusterCase(MachinesCase):
    """Three machines that already form a cluster."""

    def setUp(self) -> None:
        super().setUp()
        self.machines.start()
