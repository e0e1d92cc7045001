"""Diagnoses and errors in ``ood why`` and ``ood report``."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from msgspec.structs import replace
from treq.testing import StubTreq
from zope.interface import implementer

from ood.api.site import Api
from ood.common.clock import to_rfc3339, wall_time
from ood.common.html_report import SOURCES, report_template
from ood.diagnostics.merging import merge_diagnoses, merge_machines
from ood.errors import Remedy
from ood.interfaces.diagnostics import IDiagnostics
from ood.model.death import DeathList, DeathReport
from ood.model.monitoring.diagnostics import (
    AppDiagnostics,
    CodeLocation,
    Diagnosis,
    DiagnosisEvidence,
    ErrorGroup,
)
from ood.model.monitoring.problems import Trouble
from ood.problems.service import ProblemService
from tests.cli.support import CliCase
from tests.support.apps import nodes

NOW, LONG_AGO = to_rfc3339(wall_time()), "2020-01-02T03:04:05.000Z"
ERROR = ErrorGroup(
    message="TypeError: no items",
    location=CodeLocation(file="server.js", line=20),
    count=70,
    first_seen=NOW,
    last_seen=NOW,
    first_release="r2",
)
FAILING = Diagnosis(
    kind="failing",
    route="POST /checkout/:id",
    summary="POST /checkout/:id fails.",
    evidence=(DiagnosisEvidence(kind="error", text=ERROR.message, location=ERROR.location),),
    time=NOW,
).with_remedies(Remedy("To go back", "ood rollback shop.example"))


@implementer(IDiagnostics)
class FixedDiagnostics:
    def __init__(self, found: AppDiagnostics) -> None:
        self._found = found

    def of(self, name: str) -> AppDiagnostics:
        return self._found


class DiagnosticsCase(CliCase):
    problems: ProblemService | None = None

    def serve(self, *diagnoses: Diagnosis, errors: tuple[ErrorGroup, ...] = ()) -> None:
        found = FixedDiagnostics(AppDiagnostics(diagnoses=diagnoses, errors=errors))
        api = Api(self.controller, self.token, diagnostics=found, problems=self.problems)
        self.stub = StubTreq(api.root)

    def why(self) -> str:
        return self.ood("why", "shop.example").out.replace("sudo ", "")


class WhyTests(DiagnosticsCase):
    def test_diagnosis_comes_first_and_its_error_is_not_repeated(self) -> None:
        self.controller.dead = DeathList(symptoms=("logged", "no table"), last_errors=("logged",))
        self.serve(FAILING, errors=(ERROR,))
        expected = """\
POST /checkout/:id fails.
  TypeError: no items   server.js:20
  To go back: ood rollback shop.example
For the developer: ood report shop.example

shop.example: no table
No worker of shop.example has crashed.
"""
        self.assertEqual(self.why(), expected)

    def test_problem_keeps_its_cause_beside_any_diagnosis(self) -> None:
        app = "shop.example"
        trouble = Trouble(kind="route", subject=app, apps=(app,), cause="Checkout fails.")
        self.problems = ProblemService(Path(self.mktemp()), self.clock, self.events)
        self.problems.add("routes", lambda: [trouble])
        self.problems.startService()
        self.serve(replace(FAILING, kind="leak"))
        self.assertIn(trouble.cause, self.why())
        self.serve(FAILING)
        self.assertIn(trouble.cause, self.why())
        self.assertIn(self.problems.unresolved()[0].id, self.why())

    def test_only_a_few_recent_errors_are_listed(self) -> None:
        self.serve(errors=(*[ERROR] * 7, replace(ERROR, last_seen=LONG_AGO)))
        self.assertEqual(self.why().count("first in release r2"), 5)
        self.assertIn("and 2 more", self.why())
        self.assertEqual(len(self.ood("why", "shop.example", "--json").value["errors"]), 8)

    def test_without_an_app_each_diagnosis_names_its_own(self) -> None:
        self.serve(FAILING)
        self.assertIn("shop.example: POST /checkout/:id fails.", self.ood("why").out)
        self.assertEqual(self.ood("why", "--json").value["diagnoses"][0]["app"], "shop.example")

    def test_control_characters_are_escaped(self) -> None:
        text = "\x1b]0;title\x07\n\u202e"
        self.serve(
            replace(FAILING, summary=text, evidence=(DiagnosisEvidence(kind="cpu", text=text),)),
            errors=(
                replace(ERROR, message=text, routes=(text,), location=CodeLocation(file=text)),
            ),
        )
        self.assertEqual(self.why().count("\\x0a\\u202e"), 5)
        self.assertNotIn("\x1b", self.why())


class ReportTests(DiagnosticsCase):
    def test_message_cannot_end_the_data_and_gaps_are_named(self) -> None:
        self.serve(replace(FAILING, summary="</script><!--"))
        file = Path(self.mktemp())
        result = self.ood("report", "shop.example", "-o", str(file))
        data = json.loads(file.read_text("utf-8").split('json">')[1].split("<")[0])
        self.assertEqual(data["diagnostics"]["diagnoses"][0]["summary"], "</script><!--")
        self.assertIn("Not included: history", result.err)

    def test_hang_is_included_with_its_stack_but_without_its_log(self) -> None:
        hang = DeathReport(
            time="", instance=0, pid=1, reason="", stack=("post.js:4",), log=("Ann's card",)
        )
        self.controller.dead = DeathList(deaths=(hang,))
        self.serve(FAILING)
        self.ood("report", "shop.example", "-o", file := self.mktemp())
        self.assertIn("post.js:4", text := Path(file).read_text("utf-8"))
        self.assertNotIn("Ann's card", text)

    def test_script_has_no_imports_or_clashing_names(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        script = report_template().tail.split('"module">')[1].split("</script")[0]
        self.assertNotRegex(script, r"(?m)^import |<!--")
        command = [next(iter(nodes().values())), "--check", "--input-type=module"]
        subprocess.run(command, input=script.encode(), check=True)

    def test_directory_is_refused_as_the_file(self) -> None:
        directory = Path(self.mktemp())
        directory.mkdir()
        self.assertIn("can't write", self.ood("report", "shop.example", "-o", str(directory)).err)

    def test_settings_and_clients_are_left_out(self) -> None:
        sources = {source.key: source for source in SOURCES}
        release = {"name": "r1", "source": "https://token@git", "found": {"name": "secret"}}
        self.assertEqual(sources["releases"].select([release]), [{"name": "r1"}])
        self.assertEqual(sources["routes"].select({"clients": [{"name": "192.0.2.1"}]}), {})


class MergeTests(DiagnosticsCase):
    def test_regression_replaces_the_failing_route_only_if_it_has_the_error(self) -> None:
        regression = replace(FAILING, kind="regression")
        self.assertEqual(merge_diagnoses([FAILING, regression]), (regression,))
        bare = replace(regression, evidence=())
        self.assertEqual(merge_diagnoses([FAILING, bare]), (bare, FAILING))

    def test_members_errors_are_added_up_and_diagnoses_labelled(self) -> None:
        old = replace(ERROR, first_seen=LONG_AGO, last_seen=LONG_AGO, first_release="r1")
        merged = merge_machines(
            {
                "server1": AppDiagnostics(errors=(ERROR,)),
                "server2": AppDiagnostics(errors=(old,), diagnoses=(FAILING,)),
            }
        )
        self.assertEqual(merged.errors, (replace(old, count=140, last_seen=NOW),))
        self.assertEqual(merged.diagnoses[0].machine, "server2")
