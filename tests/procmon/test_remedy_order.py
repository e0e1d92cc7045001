"""The order of remedies follows from an app's state."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import Remedy
from ood.procmon.core.advice import AppFacts
from ood.procmon.core.causes import explain_survived_error
from ood.procmon.core.remedy_order import Change, Failure, order_remedies

RESTART, REPORT = "ood restart shop", "ood report shop"
UNDO = Change(Remedy("", "undo"), ("env.PAY_KEY",))
FACTS = AppFacts(variables=frozenset({"SMTP_HOST", "SMTP_PASS", "DB_PASS"}))


def commands(error: str = "Error: no luck", **state: Any) -> list[str]:
    failure = Failure("shop", explain_survived_error("shop", error, FACTS), **state)
    return [remedy.command for remedy in order_remedies(failure)]


class OrderTests(SynchronousTestCase):
    def test_outage_comes_first_and_rules_out_a_restart(self) -> None:
        found = commands(outage=(Remedy("", "start"),), change=UNDO, has_worked=True)
        self.assertEqual(found, ["start", "undo"])

    def test_undo_precedes_restart_and_report(self) -> None:
        self.assertEqual(commands(change=UNDO, has_worked=True), ["undo", RESTART, REPORT])

    def test_restart_is_only_for_what_has_worked_and_only_once(self) -> None:
        self.assertEqual(commands(), [REPORT])
        self.assertEqual(commands(has_worked=True, was_restarted=True), [REPORT])

    def test_certain_cause_precedes_an_undo_unless_it_quotes_the_change(self) -> None:
        self.assertEqual(commands("Error: MAP_KEY is required", change=UNDO).index("undo"), 1)
        self.assertEqual(commands("Error: PAY_KEY is required", change=UNDO).index("undo"), 0)

    def test_database_that_has_worked_is_never_replaced_with_an_empty_one(self) -> None:
        error = "Error: connect ECONNREFUSED 127.0.0.1:6379"
        self.assertIn("database add", commands(error)[0])
        self.assertEqual(commands(error, has_worked=True), ["", RESTART])

    def test_refused_mail_login_sets_the_password_instead_of_restarting(self) -> None:
        [command] = commands("Error: Invalid login: 535 5.7.8 No", has_worked=True)
        self.assertIn("env.SMTP_PASS VALUE", command)

    def test_used_up_connections_are_named(self) -> None:
        error = 'error: too many connections for role "shop"'
        self.assertIn("used up the connections", explain_survived_error("shop", error, FACTS).text)
        self.assertEqual(commands(error, has_worked=True), [RESTART, REPORT])

    def test_error_that_a_visitor_can_cause_gets_no_command_of_its_own(self) -> None:
        for error in ("SyntaxError: Unexpected end of JSON input", "Cannot find module 'evil'"):
            self.assertEqual(commands(error), [REPORT])
