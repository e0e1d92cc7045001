"""Manual snapshots and disk usage under the real service."""

from __future__ import annotations

from tests.integration.backups.test_data_rollback import NOTES, NotesCase
from tests.integration.deployments.test_releases import HOST
from tests.support.ood import wait_until


class ManualSnapshotTests(NotesCase):
    def test_manual_snapshot_is_taken_restored_and_removed(self) -> None:
        service = self.service
        name = service.json("snapshots", "take", HOST)["name"]
        wait_until(lambda: "    snapshots " in service.ood("status", HOST), "its disk usage")
        self.assertEqual(self.ask("/ruin"), "v1 0 0")
        service.ood("rollback", HOST, "--snapshot", name, "--yes")
        self.assertEqual(self.ask(), f"v1 {NOTES} {NOTES}")
        service.ood("snapshots", "remove", HOST, name, "--yes")
        (undo,) = service.json("snapshots", HOST)["copies"]
        self.assertEqual(undo["kind"], "replaced")
        self.assertEqual(self.ask(), f"v1 {NOTES} {NOTES}")
