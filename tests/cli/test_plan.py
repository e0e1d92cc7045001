"""``ood plan``, and how plans are printed."""

from __future__ import annotations

import io
import os
import pty
import sys

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.console.output import Output
from ood.cli.deploying import plan_review
from ood.cli.deploying.plan_text import show_changes
from ood.errors import ReleaseError
from ood.model.plan import DECLARED, PlanChanges, PlanEntry
from ood.model.plan_findings import plan_advice
from tests.cli.support import CliCase


def _entry(kind: str, evidence: str = "a.js:1", **fields: object) -> PlanEntry:
    return PlanEntry(kind=kind, basis=DECLARED, evidence=evidence, setting="", **fields)


def _printed(**fields: object) -> list[str]:
    out = io.StringIO()
    show_changes(Output(out, out), "shop", PlanChanges(**fields), is_first=False)
    return out.getvalue().replace("sudo ", "").splitlines()


class TextTests(SynchronousTestCase):
    def test_changes_are_a_table_followed_by_suggestions(self) -> None:
        lines = _printed(
            entries=(
                _entry("start", "Next.js", pending=True),
                _entry("database", name="postgres", value="DATABASE_URL"),
            ),
            removed=(_entry("variable", name="MODE", value="fast"),),
            findings=(plan_advice("test", "No login.", "ood env shop", warning=True),),
            omitted=2,
        )
        self.assertEqual(
            lines,
            [
                "New in the plan:",
                "  start      (known after the build)   Next.js",
                "  database   postgres -> DATABASE_URL  a.js:1",
                "No longer in the plan:",
                "  variable   MODE=fast  a.js:1",
                "Not applied:",
                "  Warning: No login.",
                "    ood env shop",
                "  2 more: ood plan shop",
            ],
        )

    def test_control_characters_of_a_project_are_escaped(self) -> None:
        text = "a\x1b[2K\r\nb\u202e"
        lines = _printed(
            entries=(_entry("build", text, value=text),),
            findings=(plan_advice("test", text, text),),
        )
        self.assertEqual([line.isprintable() for line in lines], [True] * 5)


class PlanTests(CliCase):
    def test_setting_is_tried_but_not_saved(self) -> None:
        before = self.controller.document
        result = self.ood("plan", "Shop.Example", "-s", "startCommand", "node b.js")
        self.assertIn("start      node b.js  your setting startCommand\n", result.out)
        self.assertIn("ood config -a shop.example -s KEY VALUE\n  KEY: startCommand", result.out)
        self.assertEqual(self.controller.document, before)

    def test_whoever_may_read_a_command_sees_it_whole(self) -> None:
        command = "API_KEY='a b' TOKEN=$(cat t) A=1 node b.js --password=c redis://me:d@db"
        self.ood("init", "blog", "/srv/blog", "-s", "startCommand", command)
        for options in (["--current"], ["-s", "startCommand", command]):
            self.assertIn(command, self.ood("plan", "blog", *options).out)

    def test_source_needs_no_app(self) -> None:
        for words, name in ((["/srv/blog"], "APP"), (["blog", "/srv/blog"], "blog")):
            plan = self.ood("plan", *words, "--json").value
            self.assertEqual((plan["app"], plan["entries"][0]["setting"]), (name, "startCommand"))

    def test_misspelled_app_is_not_taken_for_a_source(self) -> None:
        result = self.ood("plan", "shop.exampel")
        self.assertIn("shop.example", result.err)
        self.assertEqual((result.status, self.controller.calls), (1, []))

    def test_app_without_a_release_is_explained(self) -> None:
        self.assertIn("ood deploy shop.example", self.ood("plan", "shop.example").err)
        self.assertIn("has no release", self.ood("plan", "shop.example", "--current").out)

    def test_stored_plan_does_not_hide_a_source_that_cannot_be_planned(self) -> None:
        self.ood("deploy", "shop.example")
        self.controller.failure = ReleaseError("there is nothing to run")
        result = self.ood("plan", "shop.example")
        self.assertEqual((result.status, result.out), (1, ""))

    def test_config_names_the_command_that_applies_a_setting(self) -> None:
        self.ood("init", "blog", "/srv/blog")
        for app, verb in (("blog", "update"), ("shop.example", "deploy")):
            result = self.ood("config", "-a", app, "-s", "buildCommand", "none")
            self.assertIn(f"ood {verb} {app}", result.err)

    def test_init_takes_a_variable_as_a_setting(self) -> None:
        self.ood("init", "blog", "/srv/blog", "--env", "A=1", "-s", "env.B", "2")
        self.assertEqual(self.controller.document.app("blog").env, {"A": "1", "B": "2"})


class UnattendedTests(CliCase):
    """``ood init`` has a terminal, but nobody answers."""

    def setUp(self) -> None:
        super().setUp()
        self.keyboard, device = pty.openpty()
        self.addCleanup(os.close, self.keyboard)
        self.patch(sys, "stdin", os.fdopen(device))
        self.addCleanup(sys.stdin.close)
        self.patch(plan_review, "UNATTENDED_SECONDS", 0)
        self.patch_environment("TERM", "xterm")

    def is_asked(self, *options: str) -> bool:
        result = self.ood("init", "blog", "/srv/blog", *options, terminal=True)
        self.assertIn("blog is ready", result.out, result.err)
        return "Enter to accept" in result.err

    def test_script_continues_and_can_be_repeated(self) -> None:
        self.assertEqual([self.is_asked(), self.is_asked()], [True, False])

    def test_yes_skips_the_question(self) -> None:
        self.assertFalse(self.is_asked("--yes"))

    def test_pasted_command_is_left_for_the_shell(self) -> None:
        os.write(self.keyboard, b"ood start blog\n")
        self.assertFalse(self.is_asked())
        self.assertEqual(sys.stdin.readline(), "ood start blog\n")
