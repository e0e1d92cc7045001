"""Remedies and masking in notifications."""

from __future__ import annotations

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import LossyRemedy, OodError, Remedy
from ood.events.bus import EventBus
from ood.model.monitoring.problems import Problem
from ood.notify.core.coalesce import Notification
from ood.notify.core.message import AppDiagnostics, chat_text, email_body, with_diagnostics

SECRET = "correct-horse-battery"


def notification(error: OodError) -> Notification:
    event = EventBus().publish("deploy", error.message, "shop", **error.advice_fields())
    return with_diagnostics(Notification(event), lambda _: AppDiagnostics(secrets={SECRET}), ())


class RemedyTests(SynchronousTestCase):
    def test_each_has_a_line(self) -> None:
        error = OodError("it failed", ("wait", Remedy("look", "ls"))).with_details("it is down")
        lines = ["it failed", "it is down", "What to do: wait", "Or: look: ls"]
        self.assertEqual(notification(error).summary.splitlines(), lines)

    def test_secrets_of_the_app_are_masked(self) -> None:
        error = OodError("it failed", Remedy(SECRET, f"echo {SECRET}")).with_details(SECRET)
        self.assertNotIn(SECRET, repr(notification(error)))


def alert(kind: str, *remedies: Remedy, log: str = "") -> Notification:
    problem = Problem(
        id="1",
        kind=kind,
        subject="shop",
        apps=("shop",),
        since="",
        cause="It fails.",
        evidence=("no user Ann",),
        remedies=remedies,
        command=remedies[0].command if remedies else "",
    )
    fields = msgspec.to_builtins(problem)
    event = EventBus().publish("problem", problem.text, "shop", outcome="began", problem=fields)
    found = AppDiagnostics((log,), secrets={SECRET})
    return with_diagnostics(Notification(event), lambda _: found, ())


class ProblemTests(SynchronousTestCase):
    def test_command_never_comes_without_its_warning(self) -> None:
        sent = alert("data", LossyRemedy("This loses orders", "ood restore"))
        for text in (chat_text(sent, "web1"), email_body(sent, "web1"), sent.event.text):
            self.assertRegex(text, r"(?s)This loses orders.*Run.*:\s+ood restore")

    def test_remedies_lose_their_secrets_but_not_their_placeholders(self) -> None:
        sent = alert("crash", Remedy(SECRET, f"echo {SECRET}"), Remedy("", "env API_KEY=VALUE"))
        self.assertNotIn(SECRET, repr(sent))
        self.assertIn("\nOr: env API_KEY=VALUE", chat_text(sent, "web1"))

    def test_alert_about_requests_has_neither_log_nor_evidence(self) -> None:
        self.assertNotIn("Ann", repr(alert("errors", log="Ann has paid")))

    def test_log_lines_lose_personal_digits_but_not_technical_ones(self) -> None:
        kept = "10.20.30.40:5432, v20.11.10, a.js:1234:567, 20270101-023056, 2027-01-01T02:03:04Z"
        for digits in (
            "4242 4242 4242 4242",
            "1980-04-12",
            "4/1/1980",
            "+44 (0)7700 900123",
            "06.12.34.56.78",
            "DE89370400440532013000",
        ):
            self.assertEqual(
                alert("crash", log=f"{digits}; {kept}").logs["shop"], (f"***; {kept}",)
            )
