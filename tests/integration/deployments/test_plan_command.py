"""Reading and correcting plans with the real command and service."""

from __future__ import annotations

import re
import shutil

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import Client
from tests.support.ood import RunningOod
from tests.support.plannedapp import OWN_BUILD, OWN_PAGE, write_project
from tests.support.terminal import Terminal, plain


class PlanCommandTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod(next(iter(nodes().values())))
        self.addCleanup(self.service.close)
        self.service.start()
        self.source = write_project(self.service.directory / "blog")

    def test_plan_is_shown_before_and_after_init_and_without_the_source(self) -> None:
        ood = self.service.ood
        self.assertRegex(ood("plan", self.source), r"build +npm run build")
        self.assertEqual([*self.service.home.rglob("*plan-*")], [])
        printed = [ood("init", "blog", self.source), ood("plan", "blog"), ood("why", "blog")]
        shutil.rmtree(self.source)
        stored = self.service.run("plan", "blog", "--json")
        self.assertIn("the plan of its current release", stored.stderr)
        secret = ood("env", "blog", "SESSION_SECRET").strip()
        for text in (*printed, stored.stdout):
            self.assertIn("SESSION_SECRET", text)
            self.assertNotIn(secret, text)
        ood("env", "blog", "--unset", "SESSION_SECRET")
        (line,) = (line for line in ood("why", "blog").splitlines() if "SESSION_SECRET" in line)
        self.assertIn("changed after the release was built", line)

    def test_init_on_a_terminal_follows_the_corrected_plan(self) -> None:
        def answer(text: str, then: str) -> None:
            terminal.forget()
            terminal.press(f"{text}\n")
            terminal.until(then)

        def number(kind: str) -> str:
            return re.findall(rf"(\d+)  {kind} ", plain(terminal.seen))[-1]

        (self.service.directory / "blog/.env.example").write_text("CITY=\nSKIPPED=\nMAIL_KEY=\n")
        with Terminal(
            "init", "blog", self.source, environment=self.service.environment
        ) as terminal:
            terminal.until("Enter to accept")
            answer("v", r"CITY \[")
            answer("Oslo", r"SKIPPED \[")
            answer("", r"MAIL_KEY \[")
            answer("sesame", "Enter to accept")
            self.assertNotIn("sesame", terminal.seen)
            answer(number("build"), "buildCommand")
            answer(OWN_BUILD, "Enter to accept")
            answer(number("secret"), "Skip secret:SESSION_SECRET")
            answer("y", "Enter to accept")
            answer("instances", "Enter keeps it")
            answer("many", "(?s)Not changed.*Enter to accept")
            answer("", "blog is ready")
            self.assertEqual(terminal.ended(), 0)
            self.assertNotIn("your setting buildCommand", terminal.seen)
        self.service.ood("start", "blog")
        with Client(self.service.http_port, "blog.localhost") as client:
            self.assertEqual(client.ask("/").body.decode(), OWN_PAGE)
        self.assertEqual(self.service.json("env", "blog"), {"CITY": "Oslo", "MAIL_KEY": "sesame"})
