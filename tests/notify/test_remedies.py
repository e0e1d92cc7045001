"""Details and remedies in the notification of a failed deployment."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import OodError, Remedy
from ood.events.bus import EventBus
from ood.notify.core.coalesce import Notification
from ood.notify.core.message import AppDiagnostics, with_diagnostics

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
