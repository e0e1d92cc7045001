"""A failed cleanup is reported, and never replaces the error that made it necessary."""

from __future__ import annotations

from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from ood.common.reporting import log_on_error
from ood.databases.clients import undo_on_failure
from ood.errors import OodError, StoreError


class ReportingTests(SynchronousTestCase):
    def fail_twice(self, original: Exception) -> list[str]:
        """Raise ``original`` in a block whose undo fails too; return the log."""

        async def work() -> None:
            async with undo_on_failure(lambda: fail(OodError("refused")), "can't undo"):
                raise original

        with capturedLogs() as events:
            self.assertIs(self.failureResultOf(Deferred.fromCoroutine(work())).value, original)
        return [formatEvent(event) for event in events]

    def test_failed_undo_is_appended_to_the_original_error(self) -> None:
        self.fail_twice(error := StoreError("disk full", "free space"))
        self.assertEqual(str(error), "disk full; in addition, ood can't undo: refused (free space)")

    def test_shared_cause_is_not_repeated(self) -> None:
        self.fail_twice(error := OodError("refused"))
        self.assertEqual(error.message, "refused; in addition, ood can't undo")

    def test_failed_undo_of_a_cancelled_command_is_logged(self) -> None:
        self.assertEqual(self.fail_twice(CancelledError()), ["can't undo: refused"])

    def test_other_exceptions_are_logged_only_if_listed(self) -> None:
        with capturedLogs() as events, log_on_error("can't remove", OSError):
            raise OSError("busy")
        self.assertEqual([formatEvent(event) for event in events], ["can't remove: busy"])
        with self.assertRaises(OSError), log_on_error("can't remove"):
            raise OSError("busy")
