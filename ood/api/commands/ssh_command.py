"""Starts the ``ood`` command for an SSH key, as the SSH account and with the key's access."""

from __future__ import annotations

import os
import secrets
import signal
from collections.abc import Iterator, MutableMapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.api.sessions import SECRET_BYTES, SshCaller, digest_of
from ood.api.types import LOOPBACK, TOKEN_VARIABLE, URL_VARIABLE
from ood.interfaces import ICommand, LaunchCommand
from ood.model.apps.run_protocol import SIGNALLED, RunRequest, RunResult
from ood.system.accounts import find_account
from ood.system.command import ResolvedCommand
from ood.system.process import RootProcess, StandardStreams, spawn
from ood.system.programs.calling import module_argv

MODULE = "ood.cli.ssh_command"


@dataclass(frozen=True)
class OodCommands:
    """Starts these commands. No code of an app or a key's holder runs as their user.

    :ivar port: the API's.
    :ivar callers: whom the API admits, by the digest of their token.
    """

    reactor: Any
    port: int
    callers: MutableMapping[bytes, SshCaller]

    @contextmanager
    def launcher(self, user: str, who: SshCaller) -> Iterator[LaunchCommand]:
        """Yield a function that starts a command, whose token is valid within the block."""
        token = secrets.token_hex(SECRET_BYTES)
        self.callers[digest_of(token)] = who
        try:
            yield partial(self._launch, user, token)
        finally:
            del self.callers[digest_of(token)]

    def _launch(
        self, user: str, token: str, order: RunRequest, descriptors: Sequence[int]
    ) -> ICommand:
        argv = (*module_argv(MODULE), order.app, *order.arguments)
        env = {**order.env, URL_VARIABLE: f"http://{LOOPBACK}:{self.port}", TOKEN_VARIABLE: token}
        command, streams = _OodCommand(), StandardStreams(descriptors, order.terminal)
        resolved = ResolvedCommand(argv, "/", find_account(user, None))
        spawn(self.reactor, command.process, resolved, env, None, streams=streams)
        return command


@implementer(ICommand)
class _OodCommand:
    """One process, which starts no other and has nothing to save."""

    def __init__(self) -> None:
        self.process = RootProcess()
        self.process.changed = self._changed
        self._ended: Deferred[RunResult] = Deferred()
        self._error = ""

    def interrupt(self) -> None:
        self._send(signal.SIGINT)

    def end(self, error: str) -> None:
        self._error = self._error or error
        self._send(signal.SIGKILL)

    def ended(self) -> Deferred[RunResult]:
        return self._ended

    def _send(self, signum: signal.Signals) -> None:
        if self.process.pid is not None and not self.process.exited:
            with suppress(ProcessLookupError):
                os.kill(self.process.pid, signum)

    def _changed(self) -> None:
        process = self.process
        if process.exited and not self._ended.called:
            status = SIGNALLED + process.signal if process.signal else process.code or 0
            self._ended.callback(RunResult(status=0 if self._error else status, error=self._error))
