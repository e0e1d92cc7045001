"""Causes a fault, compares ood's views of it, and follows the first remedy."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any, ClassVar

from twisted.trial.unittest import SynchronousTestCase

from ood.common.speed import SPEED
from tests.support.apps import nodes
from tests.support.hints import follows
from tests.support.http import get
from tests.support.mailserver import MailServer
from tests.support.ood import COMMAND_SECONDS, RunningOod, wait_until
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

SERVER = """
require('http').createServer((request, response) => {
  const fs = require('fs'), file = process.env.ORDERS || '/dev/null';
  if (request.url === '/buy') fs.appendFileSync(file, 'a book');
  if (request.url === '/avatar') response.statusCode = 500, console.error(new Error('old bug'));
  if (request.url === '/missing') response.statusCode = 404;
  response.end(request.url === '/orders' ? fs.readFileSync(file) : 'repaired');
}).listen(process.env.PORT);
"""
FAST = {SPEED: "20"}
Result = subprocess.CompletedProcess[str]
_NUMBERS = count(os.getpid() * 100)
"""Test workers share the system's users, which are named after apps."""


@dataclass(frozen=True)
class Fault:
    """A row of a table.

    :ivar cause: causes the fault; returns the command that has failed, if any.
    :ivar says: words of the cause that each view must have.
    :ivar kind: that of the resulting problem; empty if visitors don't notice the fault.
    :ivar fill: values for the capitals in the remedy.
    :ivar by_hand: does what the remedy's text asks for, such as correcting the source code.
    :ivar works: checks the result, if the home page can't.
    :ivar follows: see :func:`tests.support.hints.follows`.
    """

    cause: Callable[[FaultCase], Result | None]
    says: str
    kind: str = ""
    fill: Mapping[str, str] = field(default_factory=dict)
    by_hand: Callable[[FaultCase], object] = lambda _: None
    works: Callable[[FaultCase], bool] = lambda case: case.page() == "repaired"
    follows: tuple[str, ...] = ()


def _plain(text: str) -> str:
    return " ".join(text.replace("sudo ", "").split())


class FaultCase(SynchronousTestCase):
    """A subclass gets a test for each row of its table ``faults``."""

    faults: ClassVar[Mapping[str, Fault]] = {}
    if not nodes():
        skip = "there is no node"

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for name, fault in cls.faults.items():
            test = follows(*fault.follows)(lambda case, fault=fault: case.repair(fault))
            test.__name__ = f"test_first_remedy_repairs_{name}"
            setattr(cls, test.__name__, test)

    def make_service(self) -> RunningOod:
        return shared_service(self, FAST)

    def setUp(self) -> None:
        self.service = self.make_service()
        self.app = f"shop{next(_NUMBERS)}"
        self.source = self.service.directory / self.app
        self.followed: list[str] = []
        self._has_data = False
        self._mail = MailServer()
        self.addCleanup(self._mail.close)
        self._mail.subscribe(self.service)
        self.addCleanup(self.service.ood, "config", "--unset", "notify")

    def write(self, files: Mapping[str, Any]) -> None:
        write_sources(self.source, files)

    def init(self, files: Mapping[str, Any], *options: str) -> None:
        self.write(files)
        self.service.ood("init", self.app, str(self.source), *options)

    def serve(self, files: Mapping[str, Any], *options: str) -> None:
        """Start the app, and have a visitor leave data that must outlast the repair."""
        self.init(files, "--env", "ORDERS={data}/orders", *options)
        self.service.ood("start", self.app)
        self.page("/buy")
        self._has_data = True

    def configure(self, *options: str) -> None:
        self.service.ood("config", "-a", self.app, *options)

    def attempt(self, verb: str, *arguments: str) -> Result:
        return self.service.run(verb, self.app, *arguments)

    def page(self, path: str = "/") -> str:
        return get(self.service.http_port, f"{self.app}.localhost", path).body.decode()

    def problems(self) -> list[dict[str, Any]]:
        listed = self.service.json("problems")["problems"]
        return [problem for problem in listed if self.app in problem["apps"]]

    def alert(self, words: str) -> str:
        """Wait for a mail about the app with these words."""
        return self._mail.wait_for(self.app, words).text

    def repair(self, fault: Fault) -> None:
        failed = fault.cause(self)
        printed = self._check_error(fault, failed) if failed else ""
        if fault.kind:
            printed = self._check_views(fault, printed)
        elif self._has_data:
            self.assertEqual(self.page("/orders"), "a book")
        fault.by_hand(self)
        self._follow(printed, fault.fill)
        wait_until(lambda: fault.works(self), f"the app works after: {printed}")
        if self._has_data:
            self.assertEqual(self.page("/orders"), "a book")
        wait_until(lambda: not self.problems(), "the problem ends")
        self.check_status()

    def check_status(self) -> None:
        self.service.ood("status", self.app)

    def _check_error(self, fault: Fault, failed: Result) -> str:
        """Compare a command's error with the crash report, if any; return its first remedy."""
        self.assertNotEqual(failed.returncode, 0, failed.stdout)
        self.assertNotIn("_logs", failed.stderr)  # npm's log is removed with a failed build
        error = failed.stderr.rpartition("ood: ")[2]
        self.assertIn(fault.says, error)
        remedies = re.findall(r"(?m)^  - (.*)", error)
        self.assertTrue(remedies, error)
        for death in json.loads(self.service.run("--json", "why", self.app).stdout or "{}").get(
            "deaths", ()
        )[:1]:
            own = (remedy for remedy in remedies if not remedy.endswith(f"ood why {self.app}"))
            self.assertEqual(_plain("; ".join(own)), _plain(death["advice"]))
        return remedies[0]

    def _check_views(self, fault: Fault, printed: str) -> str:
        """Check that all views have one cause and first remedy; return that remedy."""
        wait_until(self.problems, "a problem is listed")
        problems = self.problems()
        # Whichever monitor looks first reports a failing route.
        kinds = ["errors" if each["kind"] == "route" else each["kind"] for each in problems]
        self.assertEqual(kinds, [fault.kind], problems)
        first = problems[0]["remedies"][0]
        printed = printed or f"{first['text']}: {first['command'].replace('sudo ', '')}"
        self.assertIn(_plain(first["command"]), _plain(printed))
        views = {"alert": self.alert(fault.says)}
        for view in (("status", self.app), ("problems",), ("why", self.app), ("doctor",)):
            views[view[0]] = self.service.run(*view).stdout
        for name, text in views.items():
            self.assertIn(fault.says, _plain(text), name)
            self.assertIn(_plain(first["command"]), _plain(text), name)
        return printed

    def _follow(self, printed: str, fill: Mapping[str, str]) -> None:
        self.followed.append(printed)
        command = printed.rpartition(": ")[2] if ": " in printed else ""
        for capitals, value in fill.items():
            self.assertIn(capitals, command)
            command = re.sub(rf"\b{capitals}\b", value, command)
        if command.startswith("ood init "):
            command += f" && ood start {self.app}"
        done = subprocess.run(
            ["/bin/sh", "-c", command],
            env=self.service.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        self.assertEqual(done.returncode, 0, f"{printed}\n{done.stdout}{done.stderr}")
