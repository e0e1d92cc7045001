"""Helpers for running commands against an in-memory API."""

from __future__ import annotations

import contextlib
import io
import json
import os
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
from treq.testing import StubTreq
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.api.site import Api
from ood.cli import packages
from ood.cli.connection.access import ApiAccess
from ood.cli.connection.client import ApiClient
from ood.cli.console.output import Output
from ood.cli.main import run
from ood.cli.session import BoundCommand, CommandContext, Invocation
from ood.common import apt
from ood.events.bus import EventBus
from ood.model.status import AppStatus
from ood.problems.advice import advice_about
from ood.testing.certificate_admin import MemoryCertificateAdmin
from ood.testing.cluster import MemoryCluster
from ood.testing.controller import MemoryController
from tests.support.forks import fork_helpers

TOKEN = "test-token-0123456789"


class Terminal(io.StringIO):
    """A stream that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


def piped(text: str, encoding: str = "utf-8") -> io.TextIOWrapper:
    """Return a non-terminal stdin that yields ``text`` in the given encoding."""
    return io.TextIOWrapper(io.BytesIO(text.encode(encoding)), "ascii")


class Result:
    """A command's exit status and output."""

    def __init__(self, status: int, out: str, err: str) -> None:
        self.status = status
        self.out = out
        self.err = err

    @property
    def value(self) -> Any:
        return json.loads(self.out)


def listed_advice(*statuses):
    """Return what the service would list as advice about apps with these JSON statuses."""
    return tuple(
        {**msgspec.to_builtins(note), "command": note.command}
        for status in statuses
        for note in advice_about(msgspec.convert(status, AppStatus))
    )


class CliCase(SynchronousTestCase):
    """Base for tests that run commands in-process, against a controller with one app."""

    def setUp(self) -> None:
        fork_helpers(self)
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

    def begin(self, invocation: Invocation, work: BoundCommand) -> Deferred[None]:
        access = ApiAccess(self.home, 2016, self.token)
        client = ApiClient(self.stub, access, self.clock)
        return Deferred.fromCoroutine(work(CommandContext(client, invocation)))

    def patch_environment(self, name: str, value: str) -> None:
        """Set an environment variable for this test."""
        patched = mock.patch.dict(os.environ, {name: value})
        patched.start()
        self.addCleanup(patched.stop)

    def meanwhile(self, done: Deferred[None]) -> None:
        """Hook that is called while a command is waiting."""

    def ood(self, *arguments: str, terminal: bool = False) -> Result:
        out = Terminal() if terminal else io.StringIO()
        err = Terminal() if terminal else io.StringIO()
        invocation = Invocation(Output(out, err), None, self._runner)
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run(arguments, invocation)
        return Result(status, out.getvalue(), err.getvalue())

    def _runner(self, invocation: Invocation, work: BoundCommand) -> None:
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
    """Base for tests in which the controller delays a command, by default for about a second."""

    def pass_time(self) -> None:
        """Advance the clock before the controller finishes."""
        for _ in range(12):
            self.clock.advance(0.1)

    def meanwhile(self, done: Deferred[None]) -> None:
        self.pass_time()
        assert self.controller.held
        self.controller.held[0].callback(None)
        for _ in range(10):
            self.stub.flush()


class PackageCase(CliCase):
    """Base for tests that fake Debian's package tools with shell scripts.

    :ivar called: file that logs the commands that were run.
    """

    def setUp(self) -> None:
        super().setUp()
        self.programs = Path(self.mktemp()).absolute()
        self.programs.mkdir()
        self.called = self.programs / "called"
        self.called.touch()
        self.patch_environment("PATH", str(self.programs))
        self.patch(packages, "deferToThread", maybeDeferred)
        self.patch(apt, "SYSTEMD", self.programs)
        self.patch(packages.os, "geteuid", lambda: 0)

    def program(self, name: str, script: str = "") -> None:
        path = self.programs / name
        path.write_text(f'#!/bin/sh\necho "{name} $*" >>{self.called}\n{script}\n')
        path.chmod(0o755)
