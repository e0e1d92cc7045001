"""Programs recognize remarks by their codes, and by their wording only from older versions."""

from __future__ import annotations

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.model import remarks
from ood.model.monitoring.findings import app_fault
from ood.model.monitoring.problems import HOME_PAGE_DOWN, Problem
from ood.model.status import AppStatus

SHOP = AppStatus(name="shop", state="online", running=True, wanted=1, port=0, user="shop")


class CodeTests(SynchronousTestCase):
    def test_code_decides_whatever_the_wording(self) -> None:
        status = SHOP.with_findings(
            app_fault("it is not ready to sleep"), app_fault("broken", kind=remarks.NOT_READY)
        )
        app = msgspec.to_builtins(status)
        self.assertEqual(app["trouble"], ("it is not ready to sleep", "broken"))
        self.assertEqual(remarks.trouble_with(app, remarks.NOT_READY), ["broken"])

    def test_problem_stored_without_codes_gets_them_from_its_cause(self) -> None:
        cause = "shop fails on every request. Its home page fails."
        stored = {"id": "1", "kind": "errors", "subject": "shop", "since": "", "cause": cause}
        self.assertEqual(msgspec.convert(stored, Problem).all_codes, (HOME_PAGE_DOWN,))
        self.assertEqual(msgspec.convert({**stored, "codes": []}, Problem).all_codes, ())
