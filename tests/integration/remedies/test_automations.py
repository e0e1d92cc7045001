"""Rows for automations that fail while the app serves."""

from typing import ClassVar

from tests.integration.remedies.loop import Fault, FaultCase
from tests.integration.remedies.test_faults import NO_KEY, THROWS, site
from tests.support.ood import wait_until


def restart_without_variable(case: FaultCase) -> None:
    case.serve(site(THROWS), "--env", "PAYMENT_KEY=old")
    case.configure("--unset", "env.PAYMENT_KEY", "-s", "cronRestart", "* * * * * *")
    wait_until(case.problems, "the restart fails")
    case.configure("-s", "cronRestart", "yearly")


class AutomationTests(FaultCase):
    faults: ClassVar = {
        "scheduled_restart": Fault(restart_without_variable, NO_KEY, "automation"),
    }
