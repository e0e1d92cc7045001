"""A stored time zone that the machine doesn't know blocks nothing; a new one is refused."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.conflicts import check_change
from ood.model.document import Document
from ood.model.schema import changed_app, check_document
from ood.problems.state_sources import time_zone_troubles

GONE = "Atlantic/Atlantis"
JOB = {"schedule": "0 4 * * *", "command": "report --key secret", "timezone": GONE}
SHOP = {"cwd": "/srv/shop", "port": 3001, "timezone": GONE, "cronJobs": {"report": JOB}}


class UnknownZoneTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.stored = check_document({"apps": {"shop": SHOP}})

    def change(self, key: str, value: object) -> None:
        app = changed_app("shop", self.stored.app("shop"), {key: value})
        check_change(self.stored, self.stored.with_app("shop", app), root=True)

    def test_other_settings_can_be_changed_and_each_zone_corrected(self) -> None:
        self.change("instances", 2)
        self.change("timezone", "US/Eastern")
        self.change("cronJobs.report", {**JOB, "timezone": "UTC"})

    def test_new_zone_is_refused(self) -> None:
        for zone in ("Europe/Viena", "Europe", "../../../etc/passwd", "__init__/x", "a" * 300):
            self.assertRaises(InvalidError, self.change, "timezone", zone)
            self.assertRaises(InvalidError, self.change, "cronJobs.new", {**JOB, "timezone": zone})

    def test_app_can_be_cloned_and_restored(self) -> None:
        clone = changed_app("copy", self.stored.app("shop"), {"port": 3002})
        check_change(self.stored, self.stored.with_app("copy", clone), root=True)
        check_change(Document(), self.stored, root=True, stored=True)

    def test_each_setting_is_a_problem_with_the_command_that_corrects_it(self) -> None:
        self.assertEqual(
            [trouble.command for trouble in time_zone_troubles(self.stored.apps, lambda _: True)],
            [
                "ood config -a shop -s timezone ZONE",
                "ood cron add shop '0 4 * * *' --name report --timezone ZONE -- COMMAND",
            ],
        )
