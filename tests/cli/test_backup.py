"""The backup line of ``ood status``."""

from __future__ import annotations

from datetime import datetime, timezone

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.status.command import backup_sentence, backups_failing
from ood.model.data.backups import BackupStatus

NOW = datetime(2026, 3, 4, 12, tzinfo=timezone.utc)
NIGHT, LONG_AGO = "2026-03-04T02:00:00.000Z", "2026-02-28T12:00:00.000Z"


class SentenceTests(SynchronousTestCase):
    def test_each_state_has_its_own_message(self) -> None:
        """Each state has its own message. Failures only count if backups were explicitly wanted."""
        for expected, trouble, values in (
            (
                "the last good one is 10h 0m old, and passed a test",
                False,
                {"good": NIGHT, "checked": NIGHT},
            ),
            ("only on this server", False, {"good": NIGHT, "same_machine": True}),
            ("There are no backups", False, {"state": "none"}),
            ("Backups: off", False, {"state": "off"}),
            (
                "failed (last tried 10h 0m ago; the last good one is 4d 0h old): "
                "no room (buy a disk)",
                True,
                {
                    "state": "failed",
                    "good": LONG_AGO,
                    "tried": NIGHT,
                    "error": "no room",
                    "hint": "buy a disk",
                },
            ),
            ("overdue (there is none yet)", True, {"state": "late"}),
        ):
            status = BackupStatus(**{"state": "good", "place": "/disk", **values})
            plain = msgspec.to_builtins(status)
            self.assertIn(expected, backup_sentence(plain, NOW))
            self.assertFalse(backups_failing(plain))
            self.assertEqual(backups_failing({**plain, "wanted": True}), trouble)
