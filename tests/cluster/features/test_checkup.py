"""Health information that a machine collects from the others."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from types import SimpleNamespace
from typing import Any, cast

from ood.cluster.features.view.checkup import MachineCheckup
from ood.cluster.features.view.fanout import FanoutClient
from ood.cluster.membership.identity import MemberIdentity
from ood.common.clock import to_rfc3339
from ood.common.paths import CLUSTER_DIRECTORY
from tests.support.seen import SeenCase

NOON = datetime(2026, 1, 2, 12, tzinfo=timezone.utc)


class CheckupTests(SeenCase):
    """The ``/machines`` route."""

    def setUp(self) -> None:
        super().setUp()
        for number, machine in enumerate(self.cluster.machines, 1):
            directory = machine.home / CLUSTER_DIRECTORY
            MemberIdentity.establish(directory, machine.name, f"10.0.0.{number}")

    def test_machines_report_certificate_expiry_and_addresses(self) -> None:
        """Machines that respond report their certificate's expiry and their addresses."""
        self.three.hangs = True
        here, there, silent = self.ask(self.one, "/machines")["machines"]
        self.assertEqual((here["name"], here["clockAheadMs"]), ("server1", 0))
        self.assertIn("127.0.0.1", there["addresses"])
        self.assertGreater(there["certificateNotAfter"], to_rfc3339(datetime.now(timezone.utc)))
        self.assertFalse(silent["answers"])
        self.assertNotIn("time", silent)

    def test_clock_skew_is_measured_against_the_midpoint_of_the_request(self) -> None:
        """Clock skew is measured against the midpoint between request and response."""
        times = iter([NOON, NOON + timedelta(seconds=2)])

        async def ask(_path: str, names: list[str]) -> Any:
            return {names[0]: {"time": to_rfc3339(NOON + timedelta(seconds=6))}}

        others = cast(FanoutClient, SimpleNamespace(ask=ask))
        checkup = MachineCheckup(others, self.one.home, lambda: next(times))
        self.assertEqual(
            self.successResultOf(checkup.state_with_clock_offset("two"))["clockAheadMs"], 5000
        )
