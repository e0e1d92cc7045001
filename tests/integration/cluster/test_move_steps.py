"""Kills each party to a move inside a cluster at each of its steps, while visitors write."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import signal
import subprocess
import threading
from collections.abc import Callable
from functools import partial

import psutil

from ood.cluster.features.databases import MOVES
from ood.cluster.features.moves.records import Move, decode_move
from ood.cluster.membership.identity import AUTHORITY_FILE, MACHINE_FILE
from ood.cluster.membership.memberfile import read_membership
from ood.cluster.store.replicated import SHARED
from ood.cluster.store.values import ValueCipher
from ood.common.paths import CLUSTER_DIRECTORY
from ood.model.cluster.members import ETCD_CLIENTS_PORT
from tests.integration.cluster.case import ClusterCase
from tests.support.http import Answer, Client
from tests.support.machines import Machine
from tests.support.ood import PATIENCE_SECONDS, wait_until
from tests.support.order_book import SHOP, Customers

HOST = "shop.example"
LOADING = "loading"
"""The part of ``receiving`` in which the destination replaces its data and starts the app."""
EARLY_STEPS = ("sending", "paused", LOADING, "ready")
LATE_STEPS = ("leaving", "left", "admitting", "arrived")
UNDO_STEPS = ("resuming", "discarding")
RECOVERY_SECONDS = 120
"""Timeout for the lock of a killed member to expire, and for the others to end its move."""


class MoveWatch:
    """Follows the cluster's record of a move, and acts when that reaches a step."""

    def __init__(self, member: Machine) -> None:
        membership = read_membership(member.home)
        self._cipher = ValueCipher(membership.secret)
        self._key = f"{membership.prefix}{SHARED}{MOVES}shop"
        keys = member.home / CLUSTER_DIRECTORY
        command = [
            *("etcdctl", f"--endpoints=https://{member.address}:{ETCD_CLIENTS_PORT}"),
            *(f"--cacert={keys / AUTHORITY_FILE}", f"--cert={keys / MACHINE_FILE}"),
            *(f"--key={keys / MACHINE_FILE}", "--write-out=json", "watch", self._key),
        ]
        with member.network():
            self._process = subprocess.Popen(
                command, stdout=subprocess.PIPE, env={**os.environ, "ETCDCTL_API": "3"}
            )
        self.is_moving = False
        self._actions: dict[str, Callable[[], None]] = {}
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def at(self, step: str, action: Callable[[], None]) -> threading.Event:
        done = threading.Event()

        def act() -> None:
            action()
            done.set()

        self._actions[step] = act
        return done

    def _follow(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            for event in json.loads(line)["Events"]:
                value = base64.b64decode(event["kv"].get("value", ""))
                self.is_moving = bool(value)
                if value:
                    self._act(decode_move(self._cipher.decrypt(self._key.encode(), value)))

    def _act(self, move: Move) -> None:
        steps = (move.source_phase.value, move.destination_phase.value)
        for step in (*steps, LOADING) if move.has_files else steps:
            self._actions.pop(step, lambda: None)()

    def close(self) -> None:
        self._process.kill()
        self._thread.join()
        self._process.communicate()


def kill_service(machine: Machine) -> None:
    os.kill(machine.pid, signal.SIGSTOP)  # at once: finding its children takes long
    machine.kill_service()


class LongEveryStepTests(ClusterCase):
    programs = ("etcd", "etcdctl")
    disks = True

    def setUp(self) -> None:
        super().setUp()
        self.one, self.two, self.three = self.machines.values()
        self.watch = MoveWatch(self.three)
        self.addCleanup(self.watch.close)
        source = self.one.directory / "shop"
        source.mkdir()
        (source / "server.js").write_text(SHOP)
        settings = ("-s", "instances", "1", "-s", "machines", "server1")
        self.one.ood("init", "shop", str(source), "--database", "none", "--domain", HOST, *settings)
        self.one.ood("start", "shop")
        self.customers = Customers([partial(self.ask, one) for one in self.machines.values()])
        self.addCleanup(self.customers.leave)

    def ask(self, machine: Machine, path: str) -> Answer:
        with self.machines.client.network(), Client(80, HOST, machine.address) as client:
            return client.ask(path)

    def interrupt(self, step: str, victim: str, here: Machine, there: Machine) -> None:
        """Kill a party at a step; check what the members do alone, then finish the move."""
        told = f"{victim} killed at {step}, moving to {there.name}"
        service = {"source": here, "destination": there}.get(victim)
        commands: list[subprocess.Popen[bytes]] = []

        def kill_command() -> None:
            with contextlib.suppress(psutil.NoSuchProcess):
                for process in psutil.Process(commands[0].pid).children():
                    process.kill()

        if step in UNDO_STEPS:
            self.watch.at("paused", partial(self.spoil, there))
        killed = self.watch.at(step, partial(kill_service, service) if service else kill_command)
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        commands.append(self.three.popen("ood", "move", "shop", there.name, **quiet))
        self.assertTrue(killed.wait(PATIENCE_SECONDS), told)
        if service is not None:
            service.start()
        commands[0].wait()
        wait_until(lambda: not self.watch.is_moving, f"{told}: the move ends", RECOVERY_SECONDS)
        self.machines.agree()
        self.assertEqual(self.customers.missing(partial(self.ask, self.three)), [], told)
        self.finish(there, told)

    def spoil(self, destination: Machine) -> None:
        """Make a move fail, by occupying the place of the last copy."""
        for first in destination.home.glob("moves/shop/*.first"):
            first.with_suffix(".last").mkdir()

    def finish(self, there: Machine, told: str) -> None:
        def has_moved() -> bool:
            done = self.three.run("move", "shop", there.name)
            is_busy = "is already being" in done.stderr  # a member is removing a leftover
            self.assertTrue(done.returncode == 0 or is_busy, f"{told}: {done.stderr}")
            return done.returncode == 0

        wait_until(has_moved, f"{told}: the move is repeated")
        self.assertEqual(self.three.api("/apps/shop/config")["machines"], [there.name], told)
        self.assertEqual(self.customers.missing(partial(self.ask, there)), [], told)

    def interrupt_everywhere(self, victim: str, steps: tuple[str, ...]) -> None:
        for step in steps:
            self.interrupt(step, victim, self.one, self.two)
            self.interrupt(step, victim, self.two, self.one)

    def test_killing_the_source_before_the_commit_loses_no_order(self) -> None:
        self.interrupt_everywhere("source", EARLY_STEPS + UNDO_STEPS)

    def test_killing_the_source_after_the_commit_loses_no_order(self) -> None:
        self.interrupt_everywhere("source", LATE_STEPS)

    def test_killing_the_destination_before_the_commit_loses_no_order(self) -> None:
        self.interrupt_everywhere("destination", EARLY_STEPS)

    def test_killing_the_destination_after_the_commit_loses_no_order(self) -> None:
        self.interrupt_everywhere("destination", LATE_STEPS)

    def test_killing_the_destination_while_it_undoes_the_move_loses_no_order(self) -> None:
        self.interrupt_everywhere("destination", UNDO_STEPS)

    def test_killing_the_command_loses_no_order(self) -> None:
        self.interrupt_everywhere("command", EARLY_STEPS + LATE_STEPS)
