"""Commands show the list of problems, and work with a service that has none."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace
from treq.testing import StubTreq

from ood.api.site import Api
from ood.errors import LossyRemedy, Remedy
from ood.model.monitoring.problems import Trouble
from ood.problems.advice import advice_about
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
        self.troubles = [DISK]
        self.problems.add("the disks", lambda: self.troubles)
        self.problems.add(
            "the apps",
            lambda: [note for app in self.controller.status(None) for note in advice_about(app)],
        )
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

    def test_every_view_has_the_evidence_and_the_lossless_remedy_first(self) -> None:
        remedies = LossyRemedy("to lose the logs", "rm log"), Remedy("to make room", "apt clean")
        self.troubles = [replace(DISK, evidence=("log has 9 GB",), remedies=remedies)]
        expected = "    log has 9 GB\n  - to make room: apt clean\n  - to lose the logs: rm log\n"
        for command in ("status", "problems", "why"):
            self.assertIn(expected, self.ood(command).out)

    def test_shared_advice_is_one_line_in_every_view_and_no_failure(self) -> None:
        self.troubles = []
        self.ood("init", "blog", "--cwd", "/srv", "--script", "x")
        for app in ("blog", "shop.example"):
            self.ood("maintenance", app, "on")
        line = "blog, shop.example: in maintenance mode; to turn it off: ood maintenance blog off"
        for command in ("status", "problems", "why"):
            result = self.ood(command)
            found = [text for text in result.out.splitlines() if "maintenance" in text]
            self.assertEqual((result.status, found), (0, [line]))
        self.assertIn("ood maintenance shop.example off", self.ood("status", "shop.example").out)
        self.ood("maintenance", "shop.example", "off")
        self.assertNotIn("maintenance", self.ood("status", "shop.example").out)

    def test_start_fails_with_the_findings_if_the_app_stays_stopped(self) -> None:
        self.troubles = [replace(DISK, apps=("shop.example",))]
        self.patch(self.controller, "start", self.controller.stop)
        result = self.ood("start", "shop.example")
        self.assertEqual(result.status, 1)
        self.assertIn(f"is still stopped\n  {DISK.cause}\n  - {DISK.command}", result.err)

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
