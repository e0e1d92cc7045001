"""Manual snapshots of an app with a part, on real files."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from twisted.internet.defer import Deferred, fail

from ood.errors import ConflictError, NotFoundError, OodError
from tests.control.test_controller import ControllerCase
from tests.snapshots.support import Machine


class ManualSnapshotTests(ControllerCase):
    def setUp(self) -> None:
        super().setUp()
        top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, top)
        top.chmod(0o755)
        self.machine = Machine(top / "home")
        self.machine.make("shop")
        self.machine.make("api", port=3002, part_of="shop")
        self.store = self.machine.store
        self.controller = self.make_controller(snapshots=self.machine.sites)
        self.snapshots = self.controller.snapshots

    def names(self) -> list[str]:
        return [copy.name for copy in self.successResultOf(self.controller.copies("shop"))]

    def test_parts_are_taken_and_removed_with_their_app(self) -> None:
        taken = self.successResultOf(self.snapshots.take("shop"))
        self.assertEqual((taken.apps, taken.gaps, taken.previous), (("shop", "api"), (), False))
        self.failureResultOf(self.snapshots.remove("shop", ".."), NotFoundError)
        self.assertEqual(self.names(), [taken.name])
        self.successResultOf(self.snapshots.remove("shop", taken.name))
        self.assertEqual(self.names(), [])

    def fail_in_component(self) -> str:
        (self.machine.home / "copies").mkdir(exist_ok=True)
        (self.machine.home / "copies/api").touch()
        return str(self.failureResultOf(self.snapshots.take("shop"), OodError).value)

    def test_failure_of_a_part_leaves_no_half_snapshot(self) -> None:
        self.assertNotIn("can't remove", self.fail_in_component())
        self.assertEqual(self.names(), [])

    def test_half_snapshot_that_cannot_be_removed_is_reported(self) -> None:
        self.patch(self.machine.sites, "forget", lambda *_: fail(OodError("I/O error")))
        self.assertIn("incomplete snapshot of shop: I/O error", self.fail_in_component())

    def test_nothing_is_removed_while_a_part_is_deployed(self) -> None:
        async def remove(name: str) -> None:
            async with self.controller.locks.locked("api"):
                await self.snapshots.remove("shop", name)

        taken = self.successResultOf(self.snapshots.take("shop"))
        self.failureResultOf(Deferred.fromCoroutine(remove(taken.name)), ConflictError)
        self.assertEqual(self.successResultOf(self.controller.copies("shop")), [taken])
