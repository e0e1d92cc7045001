"""The comparison before a switch, and who decides on its result."""

from __future__ import annotations

from contextvars import copy_context
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from ood.control.records.columns import ColumnRecords, MissingColumns
from ood.control.records.rollback_advice import RollbackAdvice
from ood.errors import LossError, OodError, Remedy
from ood.events.consent import on_request, require_consent, with_nothing_to_lose
from ood.model.deployment.side_effects import find_losses, holdings_of
from ood.model.document import App, Document
from ood.store.config_file import FileStore

BARE = App(cwd="/srv/shop", port=3000, release="2")
FULL = replace(
    BARE,
    allow=("192.0.2.1/32",),
    env={"KEY": "MARKER"},
    release_command="PASSWORD=MARKER migrate",
    frontend="dist",
    source="https://MARKER@git.example/shop.git",
)
LOSSES = find_losses("shop", holdings_of(FULL, node="20.1.0"), holdings_of(BARE, node="22.1.0"))


class ComparisonTests(SynchronousTestCase):
    def test_each_missing_holding_is_a_loss_without_its_value(self):
        subjects = ["access", "variables", "release_command", "node", "serving", "source"]
        self.assertEqual([loss.subject for loss in LOSSES], subjects)
        self.assertNotIn("MARKER", " ".join(map(str, LOSSES)))

    def test_gains_and_minor_versions_are_no_loss(self):
        has, gets = holdings_of(BARE, node="20.1.0"), holdings_of(FULL, node="20.2.0")
        self.assertEqual(find_losses("shop", has, gets), [])


class ConsentTests(SynchronousTestCase):
    def test_automation_stops(self):
        self.assertIs(type(self.assertRaises(OodError, require_consent, LOSSES)), OodError)
        require_consent([])

    def test_script_stops_and_is_told_the_option_for_all_its_losses(self):
        with on_request(f"ask, {LOSSES[0].id}"):
            require_consent(LOSSES[:1])
            error = self.assertRaises(LossError, require_consent, LOSSES[:2])
        self.assertEqual([choice.value for choice in error.choices], [LOSSES[1].id])
        self.assertIn(f"--accept-loss {LOSSES[0].id},{LOSSES[1].id}", error.hint)

    def test_request_without_a_header_accepts_nothing(self):
        with on_request():
            self.assertRaises(LossError, require_consent, LOSSES[:1])

    def test_consent_ends_with_its_request(self):
        with on_request(LOSSES[0].id):
            later = copy_context()
        self.assertRaises(OodError, later.run, require_consent, LOSSES[:1])

    def test_temporary_copy_may_lose_anything(self):
        with with_nothing_to_lose():
            require_consent(LOSSES)
        self.assertRaises(OodError, require_consent, LOSSES)


class AdviceTests(SynchronousTestCase):
    def setUp(self):
        home = Path(self.mktemp())
        (home / "shop").mkdir(parents=True)
        store, self.columns = FileStore(home, maybeDeferred), ColumnRecords(home)
        self.successResultOf(store.update(lambda _: Document(apps={"shop": BARE})))
        self.advice = RollbackAdvice(store, self.columns)

    def test_rollback_across_a_removed_column_comes_last_and_names_it(self):
        back = (Remedy("go back", "ood rollback shop 1"),)
        self.assertEqual(self.advice("shop", back), back)
        self.columns.record_removed("shop", "2", ["orders.name"])
        first, last = self.advice("shop", self.advice("shop", back))
        self.assertEqual((first.command, last.command), ("ood update shop", back[0].command))
        self.assertIn("orders.name", last.text)

    def test_first_remedy_undoes_a_rollback_that_left_a_column_missing(self):
        missing, other = frozenset({"orders.name"}), (Remedy("see its README"),)
        self.columns.record_missing("shop", MissingColumns("2", missing, "a rollback", ("3",)))
        self.assertEqual(self.advice("shop", other)[0].command, "ood rollback shop 3")
        self.columns.record_missing("shop", MissingColumns("1", missing, "a rollback", ("3",)))
        self.assertEqual(self.advice("shop", other), other)
