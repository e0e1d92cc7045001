"""Commands show the list of problems, and work with a service that has none."""

from __future__ import annotations

from pathlib import Path

from treq.testing import StubTreq

from ood.api.operations.problems import ProblemHandlers
from ood.api.site import Api
from ood.errors import Remedy
from ood.model.monitoring.problems import Trouble
from ood.problems.service import ProblemService
from tests.cli.support import TOKEN, CliCase

DISK = Trouble(
    kind="disk",
    subject="/srv",
    cause="The disk /srv is full.",
    remedies=(Remedy("", "df -h /srv"),),
)


class ProblemTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        self.problems = ProblemService(Path(self.mktemp()), self.clock, self.events)
        self.problems.add("the disks", lambda: [DISK])
        self.problems.startService()
        self.stub = StubTreq(Api(self.controller, TOKEN, problems=self.problems).root)
        self.id_ = self.problems.refresh().problems[0].id

    def test_problem_counts_for_the_server_but_not_for_other_apps(self) -> None:
        for command in ("status", "problems"):
            result = self.ood(command)
            self.assertEqual(result.status, 3)
            self.assertIn(f"{DISK.cause}\n  {DISK.command}\n", result.out)
        self.assertEqual(self.ood("status", "--json").value["problems"][0]["id"], self.id_)
        self.assertEqual(self.ood("status", "shop.example").status, 0)

    def test_silenced_problem_is_shown_and_does_not_count(self) -> None:
        self.assertEqual(self.ood("problems", "silence", self.id_, "--for", "2h").status, 0)
        result = self.ood("status")
        self.assertEqual(result.status, 0)
        self.assertIn("silenced until", result.out)
        self.ood("problems", "unsilence", self.id_)
        self.assertEqual(self.ood("status").status, 3)

    def test_unclear_time_or_id_silences_nothing(self) -> None:
        for time in ("5000", "0s", "31d", "soon", "-1h", "9" * 400 + "d"):
            self.assertEqual(self.ood("problems", "silence", self.id_, "--for", time).status, 2)
        for id_ in ("0123abcd", "../apps", "shop.example"):
            self.assertIn("ood problems", self.ood("problems", "silence", id_).err)
        self.assertIsNone(self.problems.unresolved()[0].silenced_until)

    def test_status_and_why_work_with_an_older_service(self) -> None:
        self.patch(ProblemHandlers, "operations", staticmethod(list))
        self.stub = StubTreq(Api(self.controller, TOKEN).root)
        self.assertEqual((self.ood("status").status, self.ood("why").status), (0, 0))
        self.successResultOf(self.controller.start("shop.example"))
        self.controller.trouble = ("its port is taken",)
        result = self.ood("status")
        self.assertEqual(result.status, 3)
        self.assertIn("its port is taken", result.out)
