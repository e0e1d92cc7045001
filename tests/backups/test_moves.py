"""Moving sites between two machines, with real files and tar but no running services."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.backups.core.move_protocol import Phase
from ood.backups.moves.arrival import SILENT_SECONDS
from ood.backups.moves.bulletin import bulletin
from ood.backups.moves.holding import is_live
from ood.backups.moves.service import RETRY_SECONDS_MAX, Moves
from ood.backups.moves.side import MoveContext
from ood.errors import ConflictError, InvalidError, LossError, OodError
from ood.events.consent import on_request
from ood.interfaces.backups import IMoves
from ood.model.data import moves
from ood.model.data.moves import MoveOrder, MoveState, MoveStep
from ood.model.http.rules import Route
from tests.backups.support import Deployments
from tests.snapshots.support import NEW, OLD, Machine
from tests.snapshots.test_killed_restore import (
    all_moments,
    changes,
    done,
    prepare_for_kills,
    some_moments,
)
from tests.support.forks import fork_helpers

UPSTREAM = "http://192.0.2.1:80"
STEPS, EXPECTED = 9, 6
"""Number of steps in a move, and number of steps before the commit point."""
ID = "secret"


class Mover(Machine):
    """A machine whose sites can move.

    :ivar peer: the machine whose web port it reaches, if any.
    :ivar published: what its own web port serves.
    """

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        self.deployments = Deployments()
        self.peer: Mover | None = None
        self.published: Mapping[str, bytes] = {}
        tools = MoveContext(
            clock=self.clock,
            directory=home / "moves",
            snapshot_directory=home / "copies",
            store=self.store,
            data=self.sites,
            snapshots=self.sites,
            ports=lambda: (80, 443),
            start=lambda name: self.monitor.find(name).settled(),
            settled=lambda name: self.monitor.find(name).settled(),
            publish=partial(setattr, self, "published"),
            ask=self._ask,
            in_thread=maybeDeferred,
            locked=self.deployments.locked,
        )
        self.moves = Moves(tools, lambda: False)
        self.moves.startService()

    async def _ask(self, _: str, move: str) -> Phase | None:
        served = self.peer.published.items() if self.peer else ()
        return next((phase for phase in Phase if bulletin(move, phase) in served), None)

    def meet(self, other: Mover) -> None:
        """Let two machines reach each other, and give them time to ask."""
        self.peer, other.peer = other, self
        for machine in (self, other, self):
            machine.clock.advance(RETRY_SECONDS_MAX)

    @property
    def is_live(self) -> bool:
        return is_live(self.store.document.apps.get("shop"))

    def left(self) -> list[str]:
        """Return the names of the directories that still hold data of the site."""
        return sorted({path.parent.name for path in self.home.glob("*/shop*")})


def send(what: tuple[str, ...], directory: str) -> None:
    with subprocess.Popen([*moves.CREATE, *what], stdout=subprocess.PIPE) as source:
        command = [*moves.EXTRACT, f"--directory={directory}"]
        subprocess.run(command, stdin=source.stdout, check=True)


async def move(
    old: Mover, new: Mover, last: int = STEPS, between: Callable[[], None] = lambda: None
) -> tuple[Deferred[MoveState], Deferred[MoveState]]:
    """Run a move as the CLI does, up to step ``last``; return both ``begin`` Deferreds.

    :param between: called after the first copy.
    """
    secret = secrets.token_hex()
    both = tuple(
        machine.moves.begin("shop", MoveOrder(arriving=machine is new, id=secret), lambda _: None)
        for machine in (old, new)
    )
    results: dict[str, Mapping[str, Any]] = {}

    async def step(machine: Mover, name: str, phase: str = "") -> None:
        order = MoveStep(step=name, upstream=UPSTREAM, peer="other:80", id=secret, phase=phase)
        state = await machine.moves.take("shop", order)
        results[name] = msgspec.to_builtins(state)

    async def first() -> None:
        await step(new, moves.RECEIVE)
        send(
            moves.full_copy_arguments(results[moves.COPY]["directory"]),
            f"{results[moves.RECEIVE]['directory']}/first",
        )
        between()

    async def rest() -> None:
        await step(old, moves.HOLD)
        send(
            moves.incremental_copy_arguments(
                results[moves.HOLD]["directory"], results[moves.HOLD]["lists"]
            ),
            f"{results[moves.RECEIVE]['directory']}/last",
        )

    steps = (
        partial(step, old, moves.COPY),
        first,
        partial(step, new, moves.CHECK),
        rest,
        partial(step, new, moves.LOAD),
        partial(step, new, moves.EXPECT),
        partial(step, old, moves.LEAVE),
        partial(step, new, moves.LEARN, Phase.LEFT.value),
        partial(step, old, moves.LEARN, Phase.ARRIVED.value),
    )
    for one in steps[:last]:
        await one()
    return both[0], both[1]


def disconnect(*endings: Deferred[MoveState]) -> None:
    for ending in endings:
        ending.addErrback(lambda _: None)
        ending.cancel()


class MoveCase(SynchronousTestCase):
    def setUp(self) -> None:
        fork_helpers(self)
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o711)
        self.old, self.new = Mover(self.top / "old"), Mover(self.top / "new")
        self.old.make()
        self.new.make("neighbour")


class MoveTests(MoveCase):
    def moved(self, *arguments: Any, **options: Any) -> tuple[Deferred[MoveState], ...]:
        return self.successResultOf(Deferred.fromCoroutine(move(*arguments, **options)))

    def test_whole_site_arrives_with_its_latest_changes(self) -> None:
        """The whole site arrives, including changes made after the first copy."""
        verifyObject(IMoves, self.old.moves)
        data = self.old.apps / "shop/data"
        self.old.write(data / "kept.txt", "kept")
        self.old.write(data / "old.txt", "old")

        def change() -> None:
            (data / "old.txt").unlink()
            self.old.write(data / "new/one.txt", "new")
            self.old.note(data / "notes.db", "new")
            listed = self.old.home / "moves/shop/unchanged"
            self.addCleanup(lambda: self.assertFalse(listed.exists()))

        for one in self.moved(self.old, self.new, between=change):
            self.successResultOf(one)
        state = self.new.state()
        self.assertEqual(state["rows"], [OLD, "new"])
        self.assertEqual(state["left"], ["kept.txt", "new", "notes.db", "notes.txt"])
        self.assertEqual((state["database"], state["running"]), ([OLD], (True, None)))
        left = self.old.store.document.apps["shop"]
        self.assertEqual((left.type, left.upstreams[0].address), ("proxy", "192.0.2.1:80"))
        self.assertEqual(self.new.left(), ["apps", "databases", "keys", "moves"])
        self.assertEqual(os.listdir(self.new.home / "moves"), ["shop.json"])

    def test_site_cannot_be_deployed_while_it_leaves(self) -> None:
        busy = self.old.deployments.busy
        self.moved(self.old, self.new, between=lambda: self.assertEqual(busy, {"shop"}))
        self.assertEqual(busy, set())

    def test_moved_site_can_move_back(self) -> None:
        """A moved site can move back, and the copy from before the move can be restored."""
        before = self.old.state()
        self.moved(self.old, self.new)
        self.new.make(release=NEW)
        after = self.new.state()
        refused = self.old.moves.begin("shop", MoveOrder(id=ID), lambda _: None)
        self.failureResultOf(refused, ConflictError)
        self.moved(self.new, self.old)
        self.assertEqual(self.old.state(), after)
        self.assertEqual(self.new.store.document.apps["shop"].type, "proxy")
        copies = self.old.sites.list_snapshots("shop")
        first = next(one for one in copies if one.release == OLD)
        done(self.old.sites.roll_back("shop", [("shop", first.name)]))
        self.assertEqual(self.old.state(), before)

    def test_disconnect_before_the_commit_changes_neither_machine(self) -> None:
        """If the CLI disconnects before the commit point, both machines are unchanged."""
        before, document = self.old.state(), self.new.store.document
        for last in range(EXPECTED + 1):
            leaving, arriving = self.moved(self.old, self.new, last=last)
            disconnect(leaving, arriving)
            self.old.meet(self.new)
            self.assertEqual(self.old.state(), before, last)
            self.assertEqual(self.old.sites.list_snapshots("shop"), [])
            self.assertEqual(self.new.store.document, document, last)
            self.assertEqual(self.new.left(), [], last)

    def test_failed_move_returns_a_deleted_sites_data(self) -> None:
        self.new.make(release=NEW)
        before = self.new.state()
        app = self.new.store.document.apps["shop"]
        self.new.sites.record_settings("shop", app)
        self.new.store.update(lambda document: document.without_app("shop"))
        for last in (4, 5):
            disconnect(*self.moved(self.old, self.new, last=last))
            self.assertNotIn("shop", self.new.store.document.apps)
        self.new.store.update(lambda document: document.with_app("shop", app))
        self.assertEqual(self.new.state(), before)

    def test_failed_move_back_can_be_repeated_after_a_kill(self) -> None:
        self.moved(self.old, self.new)
        stub = self.old.store.document.apps["shop"]
        leaving, _ = self.moved(self.new, self.old, last=5)
        disconnect(leaving)
        restarted = Mover(self.top / "old")
        self.assertEqual(restarted.store.document.apps["shop"], stub)
        self.moved(self.new, restarted)
        self.assertEqual(restarted.store.document.apps["shop"].type, "node")

    def test_destination_is_closed_until_it_learns_that_the_source_has_left(self) -> None:
        disconnect(*self.moved(self.old, self.new, last=EXPECTED + 1))
        old, new = Mover(self.top / "old"), Mover(self.top / "new")
        self.assertEqual((old.is_live, new.is_live), (False, False))
        self.assertEqual((old.moves.unfinished(), new.moves.unfinished()), (["shop"], ["shop"]))
        held = new.store.document
        for change in ({"maintenance": None}, {"run_tasks": True}):
            opened = held.with_app("shop", msgspec.structs.replace(held.app("shop"), **change))
            self.assertRaises(ConflictError, new.moves.check_change, held, opened)
        old.meet(new)
        self.assertEqual((old.is_live, new.state()["running"]), (False, (True, None)))
        self.assertEqual((old.moves.unfinished(), new.moves.unfinished()), ([], []))
        self.moved(new, old)
        self.assertEqual((old.is_live, new.is_live), (True, False))

    def test_worker_starts_on_the_destination_only_after_the_commit(self) -> None:
        self.old.make(release=NEW, type="worker", port=0)
        disconnect(*self.moved(self.old, self.new, last=EXPECTED + 1))
        self.assertFalse(self.new.store.document.app("shop").running)
        self.old.meet(self.new)
        self.assertEqual((self.old.is_live, self.new.is_live), (False, True))
        self.loss_of(self.old, is_rollback=False)

    def loss_of(self, machine: Mover, *, is_rollback: bool) -> str:
        """Return the ID of the loss for which a machine refuses to run the site."""
        with on_request():
            claim = Deferred.fromCoroutine(machine.moves.claim("shop", is_rollback))
        return self.failureResultOf(claim, LossError).value.choices[0].value

    def test_either_side_runs_the_site_without_the_other_only_with_consent(self) -> None:
        disconnect(*self.moved(self.old, self.new, last=EXPECTED + 1))
        for machine, is_rollback in ((self.old, True), (self.new, False)):
            loss = self.loss_of(machine, is_rollback=is_rollback)
            self.assertEqual((machine.is_live, machine.moves.unfinished()), (False, ["shop"]))
            with on_request(loss):
                done(machine.moves.claim("shop", is_rollback))
            self.assertEqual(machine.moves.unfinished(), [])
        self.assertTrue(self.new.is_live)

    def test_source_of_the_last_release_is_refused_before_anything_changes(self) -> None:
        refused = self.new.moves.begin("shop", MoveOrder(arriving=True), lambda _: None)
        self.assertIn("too old", self.failureResultOf(refused, ConflictError).value.message)
        self.assertEqual(self.new.left(), [])

    def rewrite_record(self, machine: str, state: str) -> Mover:
        """Restart a machine with its record as the last release would have stored it."""
        path = self.top / machine / "moves/shop.json"
        stored = json.loads(path.read_text())
        kept = {key: stored[key] for key in ("occasion", "upstreams") if key in stored}
        path.write_text(json.dumps({**kept, "state": state}))
        return Mover(self.top / machine)

    def test_site_that_the_last_release_has_moved_can_move_back(self) -> None:
        self.moved(self.old, self.new)
        old, new = self.rewrite_record("old", "leave"), self.rewrite_record("new", "expect")
        self.assertEqual((old.moves.unfinished(), new.moves.unfinished()), ([], []))
        self.moved(new, old)
        self.assertEqual((old.is_live, new.is_live), (True, False))

    def test_copy_that_the_last_release_has_served_is_kept_in_a_snapshot(self) -> None:
        self.moved(self.old, self.new)
        self.new.write(self.new.apps / "shop/data/order.txt", "paid")
        new = self.rewrite_record("new", "receive")
        self.assertNotIn("shop", new.store.document.apps)
        self.assertTrue([*new.home.glob("copies/shop/*/**/order.txt")])

    def test_site_created_meanwhile_is_left_alone(self) -> None:
        endings = self.moved(self.old, self.new, last=4)
        self.new.make(release=NEW)
        before = self.new.state()
        self.failureResultOf(self.new.moves.take("shop", MoveStep(step=moves.LOAD)), ConflictError)
        disconnect(*endings)
        self.assertEqual(self.new.state(), before)

    def test_taken_name_and_steps_out_of_order_are_refused(self) -> None:
        """A move is refused if the name is taken, and steps are refused out of order."""
        self.new.make()
        refused = self.new.moves.begin("shop", MoveOrder(arriving=True, id=ID), lambda _: None)
        self.assertIn("already", self.failureResultOf(refused, ConflictError).value.message)
        leaving = self.old.moves.begin("shop", MoveOrder(id=ID), lambda _: None)
        for step, error in (("load", InvalidError), ("hold", ConflictError), ("leave", OodError)):
            self.failureResultOf(self.old.moves.take("shop", MoveStep(step=step)), error)
        disconnect(leaving)

    def test_sites_linked_by_a_route_cannot_be_moved_separately(self) -> None:
        self.old.make("stock", port=3002)
        self.old.make(release=NEW, routes={"/stock": Route("stock")})
        for name in ("shop", "stock"):
            refused = self.old.moves.begin(name, MoveOrder(id=ID), lambda _: None)
            told = self.failureResultOf(refused, ConflictError).value.message
            self.assertIn("shop sends requests to stock", told)

    def test_database_does_not_move_away_from_another_running_app(self) -> None:
        self.old.make("stock", port=3002)
        self.patch(self.old.databases, "sharing", lambda *_: ["stock"])
        refused = self.old.moves.begin("shop", MoveOrder(id=ID), lambda _: None)
        self.assertIn("ood stop stock", self.failureResultOf(refused, ConflictError).value.hint)
        stopped = msgspec.structs.replace(self.old.store.document.app("stock"), running=False)
        self.old.store.update(lambda document: document.with_app("stock", stopped))
        leaving = self.old.moves.begin("shop", MoveOrder(id=ID), lambda _: None)
        (gap,) = self.successResultOf(self.old.moves.take("shop", MoveStep(step=moves.COPY))).gaps
        disconnect(leaving)
        self.assertIn("stock, which shared a database", gap.text)

    def test_directory_does_not_move_away_from_another_running_program(self) -> None:
        self.old.make("stock", None, port=3002, source=None, cwd=f"{self.old.apps}/shop/data")
        for name in ("shop", "stock"):
            refused = self.old.moves.begin(name, MoveOrder(id=ID), lambda _: None)
            told = self.failureResultOf(refused, ConflictError).value.message
            self.assertIn(f"shares a directory with {name}", told)

    def test_file_does_not_move_away_from_a_program_that_names_it(self) -> None:
        self.old.make("stock", port=3002, env={"NOTES": f"{self.old.apps}/shop/data/notes.db"})
        refused = self.old.moves.begin("shop", MoveOrder(id=ID), lambda _: None)
        told = self.failureResultOf(refused, ConflictError).value.message
        self.assertRegex(told, "stock shares .*notes.db with shop")

    def test_move_does_not_take_a_part_from_the_guards_of_its_site(self) -> None:
        self.old.make("stock", port=3002, part_of="shop")
        self.old.make(release=NEW, deny=("192.0.2.0/24",))
        for name in ("shop", "stock"):
            refused = self.old.moves.begin(name, MoveOrder(id=ID), lambda _: None)
            told = self.failureResultOf(refused, ConflictError).value.message
            self.assertIn("the access rules of shop also apply to its component stock", told)

    def test_part_of_an_unguarded_site_stays_open_after_moving_alone(self) -> None:
        self.old.make("front", port=3002)
        self.old.make(release=NEW, part_of="front")
        for side in self.moved(self.old, self.new):
            self.successResultOf(side)
        self.assertFalse(self.new.store.document.inherits_access_rules("shop"))

    def test_moved_worker_is_not_started_again_with_its_former_site(self) -> None:
        self.old.make("front", port=3002)
        self.old.make(release=NEW, part_of="front", type="worker", port=0)
        self.moved(self.old, self.new)
        self.assertFalse(self.old.store.document.components("front"))

    def test_target_removes_the_partial_site_if_the_cli_goes_silent(self) -> None:
        """If the CLI goes silent, the target times out and removes the partial site."""
        *_, arriving = self.moved(self.old, self.new, last=5)
        self.assertIn("shop", self.new.store.document.apps)
        self.new.clock.pump([SILENT_SECONDS / 6] * 8)
        self.failureResultOf(arriving, OodError)
        self.assertEqual(self.new.left(), [])


class KilledTests(MoveCase):
    moments = staticmethod(some_moments)

    def test_one_machine_has_the_complete_site_after_any_kill(self) -> None:
        """One machine has the complete site, whichever file operation both are killed at."""
        prepare_for_kills(self)
        before = self.old.state()

        def work(top: Path) -> None:
            done(moved_between(top))

        async def moved_between(top: Path) -> None:
            await move(Mover(top / "old"), Mover(top / "new"))

        def copied(number: int) -> Path:
            top = self.top / str(number)
            top.mkdir(mode=0o711)
            for name in ("old", "new"):
                subprocess.run(["cp", "-a", self.top / name, top], check=True)
            return top

        for change in self.moments(changes(partial(work, copied(0)))):
            top = copied(change)
            changes(partial(work, top), change)
            old, new = Mover(top / "old"), Mover(top / "new")
            self.assertFalse(old.is_live and new.is_live, f"killed before change {change}")
            old.meet(new)
            (has_it,) = (machine for machine in (old, new) if machine.is_live)
            self.assertEqual(has_it.state(), before, f"killed before change {change}")
            self.assertEqual("shop" in new.store.document.apps, has_it is new)
            self.assertEqual([*old.moves.unfinished(), *new.moves.unfinished()], [])
            shutil.rmtree(top)


class EveryKillPointTests(KilledTests):
    moments = staticmethod(all_moments)
