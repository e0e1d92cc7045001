"""The commands in the plan of an app that doesn't exist yet."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.deploying.plan_text import before_init
from ood.detect.databases.advice import unmet_finding
from ood.detect.databases.facts import DatabaseFacts, DatabaseNeed


class CommandTests(SynchronousTestCase):
    def test_one_init_creates_all_missing_databases(self) -> None:
        needs = (DatabaseNeed(engine, "db.js:1") for engine in ("postgres", "redis"))
        findings = [unmet_finding(DatabaseFacts(), "shop", need) for need in needs]
        self.assertEqual(
            {each.remedies[0].command for each in before_init(findings, "ood init shop SOURCE")},
            {"ood init shop SOURCE --database postgres,redis"},
        )
