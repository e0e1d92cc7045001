"""The command line against an API in memory."""

from __future__ import annotations

import contextlib
import io
import json
import os
from pathlib import Path
from typing import Any
from unittest import mock

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.api.site import Api
from ood.cli import packages
from ood.cli.access import ApiAccess
from ood.cli.client import ApiClient
from ood.cli.main import run
from ood.cli.output import Output
from ood.cli.session import CommandContext, Invocation, Work
from ood.events import EventBus
from ood.testing.certificate_admin import MemoryCertificateAdmin
from ood.testing.cluster import MemoryCluster
from ood.testing.controller import MemoryController

TOKEN = "test-token-0123456789"


class Terminal(io.StringIO):
    """Somebody looks at it."""

    def isatty(self) -> bool:
        return True


def piped(text: str, encoding: str = "utf-8") -> io.TextIOWrapper:
    """Return a standard input that a program or a file gives, as it is encoded there."""
    return io.TextIOWrapper(io.BytesIO(text.encode(encoding)), "ascii")


class Result:
    """What a command did."""

    def __init__(self, status: int, out: str, err: str) -> None:
        self.status = status
        self.out = out
        self.err = err

    @property
    def value(self) -> Any:
        return json.loads(self.out)


class CliCase(SynchronousTestCase):
    """Commands run as functions, with a controller that knows one app."""

    def setUp(self) -> None:
        self.controller = MemoryController()
        self.successResultOf(self.controller.init("shop.example", {"cwd": "/srv/shop"}))
        self.controller.calls.clear()
        self.token = TOKEN
        self.home = Path("/home/of/ood")
        self.clock = Clock()
        self.certificate_admin = MemoryCertificateAdmin()
        self.events = EventBus()
        self.cluster = MemoryCluster()
        self.api = Api(
            self.controller,
            TOKEN,
            certificates=self.certificate_admin,
            events=self.events,
            cluster=self.cluster,
        )
        self.stub = StubTreq(self.api.root)

    def begin(self, invocation: Invocation, work: Work) -> Deferred[None]:
        access = ApiAccess(self.home, 2016, self.token)
        client = ApiClient(self.stub, access, self.clock)
        return Deferred.fromCoroutine(work(CommandContext(client, invocation)))

    def patch_environment(self, name: str, value: str) -> None:
        """Set a variable for this test."""
        patched = mock.patch.dict(os.environ, {name: value})
        patched.start()
        self.addCleanup(patched.stop)

    def meanwhile(self, done: Deferred[None]) -> None:
        """What happens while a command waits."""

    def ood(self, *arguments: str, terminal: bool = False) -> Result:
        out = Terminal() if terminal else io.StringIO()
        err = Terminal() if terminal else io.StringIO()
        invocation = Invocation(Output(out, err), None, self._runner)
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run(arguments, invocation)
        return Result(status, out.getvalue(), err.getvalue())

    def _runner(self, invocation: Invocation, work: Work) -> None:
        done = self.begin(invocation, work)
        failures: list[BaseException] = []
        done.addErrback(lambda failure: failures.append(failure.value))
        for _ in range(100):
            if not done.called:
                self.stub.flush()
        if not done.called:
            self.meanwhile(done)
        self.successResultOf(done)
        if failures:
            raise failures[0]


class WaitingCase(CliCase):
    """Commands that wait for a controller that holds them: for a second, if nothing is told."""

    def pass_time(self) -> None:
        """Let time pass before the controller goes on."""
        for _ in range(12):
            self.clock.advance(0.1)

    def meanwhile(self, done: Deferred[None]) -> None:
        self.pass_time()
        assert self.controller.held
        self.controller.held[0].callback(None)
        for _ in range(10):
            self.stub.flush()


class PackageCase(CliCase):
    """Programs that stand for Debian's.

    :ivar called: the file with the commands that were run.
    """

    def setUp(self) -> None:
        super().setUp()
        self.programs = Path(self.mktemp()).absolute()
        self.programs.mkdir()
        self.called = self.programs / "called"
        self.called.touch()
        self.patch_environment("PATH", str(self.programs))
        self.patch(packages, "deferToThread", maybeDeferred)
        self.patch(packages, "SYSTEMD", self.programs)
        self.patch(packages.os, "geteuid", lambda: 0)

    def program(self, name: str, script: str = "") -> None:
        path = self.programs / name
        path.write_text(f'#!/bin/sh\necho "{name} $*" >>{self.called}\n{script}\n')
        path.chmod(0o755)
