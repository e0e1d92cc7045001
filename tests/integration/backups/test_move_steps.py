"""Kills each party to a move over SSH at each of its steps, while visitors write."""

from __future__ import annotations

import os
import signal
import subprocess
import threading
from functools import partial

from ood.backups.core.move_protocol import DESTINATION, Phase
from tests.integration.backups.test_move import (
    MoveCase,
    move_record,
    restart,
    start_move,
    wait_until_settled,
)
from tests.integration.deployments.test_releases import HOST
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.order_book import SHOP, Customers

LOADING = "loading"
"""The part of ``receiving`` in which the destination replaces its data and starts the app."""
STEPS = ("sending", "receiving", "paused", LOADING, "ready", "leaving", "left", "admitting")
STEPS += ("arrived", "moved")
UNDO_STEPS = ("resuming", "discarding")
LOOK_SECONDS = 0.0003
"""Interval between looks at a record; a phase lasts at least as long as a write to the disk."""


def step_of(machine: RunningOod, earlier: str | None) -> str:
    """Return the step that a machine has recorded for a move other than the ``earlier`` one."""
    record = move_record(machine)
    if record.get("id") in {None, earlier}:
        return ""
    is_loading = record["state"] == Phase.RECEIVING.value and "occasion" in record
    return LOADING if is_loading else record["state"]


class StepCase(MoveCase):
    server = SHOP

    def ask(self, machine: RunningOod, path: str = "/") -> str:
        return get(machine.http_port, HOST, path).body.decode()

    def setUp(self) -> None:
        super().setUp()
        self.old.ood("config", "-a", HOST, "-s", "instances", "1", "-s", "overlap", "false")
        self.old.ood("restart", HOST)
        self.customers = Customers(
            [partial(get, one.http_port, HOST) for one in (self.old, self.new)]
        )
        self.addCleanup(self.customers.leave)

    def reach(self, step: str, here: RunningOod, there: RunningOod) -> subprocess.Popen[str]:
        """Start a move, and return its command once it is at a step, or has just passed it."""
        earlier = {machine: move_record(machine).get("id") for machine in (here, there)}
        command, pause = start_move(here, there), threading.Event()

        def wait_for(step: str, order: tuple[str, ...]) -> None:
            machine = there if step == LOADING or Phase(step) in DESTINATION else here
            while command.poll() in {None, -signal.SIGKILL}:
                if step_of(machine, earlier[machine]) in order[order.index(step) :]:
                    return
                if order is not STEPS and not move_record(machine):
                    return
                pause.wait(LOOK_SECONDS)
            self.assertEqual(command.returncode, 0, command.stderr and command.stderr.read())

        if step in UNDO_STEPS:
            wait_for(LOADING, STEPS)
            command.kill()
            wait_for(step, (step, "stayed", "discarded"))
        else:
            wait_for(step, STEPS)
        return command

    def interrupt(self, step: str, victim: str, here: RunningOod, there: RunningOod) -> None:
        """Kill a party at a step; check what the servers do alone, then finish the move."""
        told = f"{victim} killed at {step}, moving {'there' if here is self.old else 'back'}"
        service = {"source": here, "destination": there}.get(victim)
        with self.reach(step, here, there) as command:
            if service is None:
                command.kill()
            else:
                os.kill(service.pid, signal.SIGSTOP)  # at once: finding its children takes long
                service.kill()
            _, said = command.communicate()
        if service is not None:
            self.assertNotIn(f"on {'other' if service is here else 'this server'} was lost", said)
            restart(service)
        wait_until_settled(here, there)
        self.assertEqual(self.types().count("node"), 1, told)
        self.assert_no_order_is_missing(here, told)
        here.ood("move", HOST, f"other:{there.home}")
        self.assertEqual(self.types()[there is self.new], "node", told)
        self.assert_no_order_is_missing(there, told)

    def assert_no_order_is_missing(self, machine: RunningOod, told: str) -> None:
        self.assertEqual(self.customers.missing(partial(get, machine.http_port, HOST)), [], told)


class InterruptedMoveTests(StepCase):
    def test_move_back_loses_no_order_if_the_source_is_killed(self) -> None:
        self.old.ood("move", HOST, f"other:{self.new.home}")
        self.interrupt(LOADING, "source", self.new, self.old)

    def test_destination_without_news_stays_closed_until_the_administrator_decides(self) -> None:
        old, new = self.old, self.new
        with self.reach(LOADING, old, new) as command:
            os.kill(old.pid, signal.SIGSTOP)
            try:
                wait_until(lambda: move_record(new)["state"] == "ready", "it awaits the decision")
            finally:
                old.kill()
            command.communicate()
        self.assertIn(f"ood start {HOST}", new.run("problems").stdout)
        self.assertIn("stays closed", new.run("maintenance", HOST, "off").stderr)
        refused = new.run("start", HOST).stderr
        new.ood("start", HOST, "--accept-loss", refused.partition("--accept-loss ")[2].split()[0])
        self.assert_no_order_is_missing(new, "started by the administrator")
        self.assertNotIn("interrupted", new.run("problems").stdout)


class LongEveryStepTests(StepCase):
    def interrupt_everywhere(self, victim: str, steps: tuple[str, ...]) -> None:
        for step in steps:
            self.interrupt(step, victim, self.old, self.new)
            self.interrupt(step, victim, self.new, self.old)
            self.new.ood("delete", HOST, "--purge", "--yes")

    def test_killing_the_source_loses_no_order(self) -> None:
        self.interrupt_everywhere("source", STEPS)

    def test_killing_the_destination_loses_no_order(self) -> None:
        self.interrupt_everywhere("destination", STEPS)

    def test_killing_a_server_while_it_undoes_the_move_loses_no_order(self) -> None:
        for victim in ("source", "destination"):
            self.interrupt_everywhere(victim, UNDO_STEPS)

    def test_killing_the_command_loses_no_order(self) -> None:
        self.interrupt_everywhere("command", STEPS)
