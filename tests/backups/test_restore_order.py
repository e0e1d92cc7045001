"""The order in which a restore takes its apps."""

from __future__ import annotations

from datetime import datetime, timezone

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.restic_snapshots import BackupOrigin, ResticSnapshot
from ood.backups.core.restore_order import QueuedApp, restore_order


def queued(name: str, directory: str, hour: int = 1, *, borrows: bool = False) -> QueuedApp:
    time = datetime(2027, 1, 8, hour, tzinfo=timezone.utc)
    saved = ResticSnapshot(name, time, BackupOrigin("web"), name)
    return QueuedApp(saved, directory, is_new=True, borrows=borrows)


class OrderTests(SynchronousTestCase):
    def order(self, *apps: QueuedApp) -> list[str]:
        return [saved.app for saved in restore_order(apps)]

    def test_newest_backup_fills_a_shared_database(self) -> None:
        order = self.order(queued("worker", "/srv/shop-worker"), queued("shop", "/srv/shop", 9))
        self.assertEqual(order, ["shop", "worker"])

    def test_inner_directory_comes_first_even_if_it_is_older(self) -> None:
        order = self.order(queued("shop", "/srv/shop", 9), queued("blog", "/srv/shop/blog"))
        self.assertEqual(order, ["blog", "shop"])

    def test_owner_of_a_database_comes_before_its_borrowers(self) -> None:
        order = self.order(queued("api", "", borrows=True), queued("shop", ""))
        self.assertEqual(order, ["shop", "api"])
