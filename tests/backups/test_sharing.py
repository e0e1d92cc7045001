"""The credentials that members pass on, and whose backups they restore."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.core.restic_snapshots import BackupOrigin, ResticSnapshot
from ood.backups.core.selection import select_snapshots
from ood.backups.credentials import AWS, NETRC, RCLONE, extract_credentials, write_copy
from ood.model.data.backups import RestoreOrder

NOW = datetime(2026, 3, 1, 12, tzinfo=timezone.utc)


class CredentialTests(SynchronousTestCase):
    def test_only_the_credentials_of_the_repository_are_copied(self) -> None:
        home = Path(self.mktemp())
        for repository, file, needed, other in (
            ("s3:nas.example/b", AWS, "[default]\nkey = a\n", "[admin]\nkey = b\n"),
            ("rclone:safe:x", RCLONE, "[safe]\nremote = b2:x\n[b2]\nkey = a\n", "[c]\nkey = b\n"),
            (
                "rest:https://nas.example/x",
                NETRC,
                "machine nas.example login ann password a\n",
                "machine git.example login ann password b\n",
            ),
        ):
            write_copy(home, {file: other + needed + other})
            self.assertEqual(extract_credentials(repository, home), {file: needed})
        self.assertEqual(home.stat().st_mode & 0o077, 0)


class SelectionTests(SynchronousTestCase):
    def restored(self, *apps: str, **order: Any) -> list[str]:
        newest_first = ("stranger shop", "two shop", "one blog", "one shop", "two blog")
        snapshots = [
            ResticSnapshot(name, NOW - timedelta(hours=age), BackupOrigin(name, name), app)
            for age, (name, app) in enumerate(map(str.split, newest_first))
        ]
        found = select_snapshots(
            snapshots,
            RestoreOrder(sites=apps, **order),
            BackupOrigin("one", "one"),
            NOW,
            is_interchangeable=lambda saved: saved.origin.id != "stranger",
        )
        return [saved.origin.name for saved in found.apps]

    def test_each_app_gets_the_newest_backup_of_any_member(self) -> None:
        self.assertEqual(self.restored("shop"), ["two"])
        self.assertEqual(self.restored("shop", "blog"), ["two", "one"])

    def test_machine_and_time_can_still_be_chosen(self) -> None:
        self.assertEqual(self.restored("shop", machine="one"), ["one"])
        self.assertEqual(self.restored("shop", at="2026-03-01 10:00"), ["one"])
