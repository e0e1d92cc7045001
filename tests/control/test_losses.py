"""The comparison before a switch, who decides on its result, and how long that is a problem."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from ood.control.deploying.rollback_advice import RollbackAdvice
from ood.control.records.columns import ColumnRecords
from ood.control.records.losses import LossRecords
from ood.errors import OodError, QuestionError, Remedy
from ood.events.consent import on_request, require_consent
from ood.model.deployment.side_effects import Holdings, find_losses, holdings_of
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
COLUMN = find_losses("shop", Holdings(columns=frozenset({"orders.name"})), Holdings())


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
        self.assertEqual(require_consent([]), [])

    def test_answer_covers_only_what_was_asked(self):
        with on_request(f"ask, {LOSSES[0].id}"):
            self.assertEqual(require_consent(LOSSES[:1]), [])
            question = self.assertRaises(QuestionError, require_consent, LOSSES[:2])
        self.assertEqual([choice.value for choice in question.choices], [LOSSES[1].id])


class RecordTests(SynchronousTestCase):
    def setUp(self):
        home = Path(self.mktemp())
        home.mkdir()
        self.store = FileStore(home, maybeDeferred)
        self.change(shop=BARE)
        self.records, self.columns = LossRecords(home / "losses", self.store), ColumnRecords(home)
        self.store.subscribe(self.records.converge)
        self.advice = RollbackAdvice(self.store, self.records, self.columns)

    def change(self, **apps):
        self.successResultOf(self.store.update(lambda _: Document(apps=apps)))

    def test_problem_ends_for_good_once_the_app_has_the_rule_again(self):
        self.records.add(LOSSES[:1], "a deployment", "ood rollback shop 1", "1")
        self.change(shop=replace(BARE, deny=("192.0.2.9/32",)))
        self.assertEqual(len([*self.records()]), 1)
        self.change(shop=FULL)
        self.change(shop=BARE)
        self.assertEqual([*self.records()], [])

    def test_remedy_follows_a_renamed_app(self):
        self.records.add(COLUMN, "a rollback", "ood rollback shop 3", "3")
        self.change(store=replace(BARE, former_names=("shop",)))
        self.assertEqual([each.command for each in self.records()], ["ood rollback store 3"])

    def test_rollback_across_a_removed_column_comes_last_and_names_it(self):
        back = (Remedy("go back", "ood rollback shop 1"),)
        self.assertEqual(self.advice("shop", back), back)
        self.columns.record_removed("shop", "2", ["orders.name"])
        first, last = self.advice("shop", self.advice("shop", back))
        self.assertEqual((first.command, last.command), ("ood update shop", back[0].command))
        self.assertIn("orders.name", last.text)

    def test_accepted_rollback_is_no_problem_but_the_first_remedy_undoes_it(self):
        self.records.add(COLUMN, "a rollback", "ood rollback shop 3", "3", accepted=True)
        self.assertEqual([*self.records()], [])
        first, _ = self.advice("shop", (Remedy("see its README"),))
        self.assertEqual(first.command, "ood rollback shop 3")
