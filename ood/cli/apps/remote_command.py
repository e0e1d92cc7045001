"""``ood run`` on another server, through the API's routes for commands."""

from __future__ import annotations

import os
import signal
from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from threading import Thread
from typing import Any, TypeVar

import msgspec
from twisted.internet import reactor as installed_reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.python.failure import Failure

from ood.api.types import COMMAND_LEASE_SECONDS
from ood.cli.apps.relay import ScreenFilter
from ood.cli.connection import routes
from ood.cli.connection.client import ApiClient
from ood.common.background import Background
from ood.errors import OodError
from ood.model.apps.run_protocol import SIGNALLED, RunResult

INPUT_BYTES = 1 << 20
"""Most input in one request."""

T = TypeVar("T")
reactor: Any = installed_reactor


class RemoteCommand:
    """Connects this process's standard streams to a command on another server."""

    def __init__(self, client: ApiClient, app: str) -> None:
        self._client, self._app = client, app
        self._id = ""
        self._background = Background()
        self._input_error: OodError | None = None
        self._filters = {fd: ScreenFilter() if os.isatty(fd) else bytes for fd in (1, 2)}

    async def run(self, arguments: Sequence[str]) -> RunResult:
        started = await self._client.ask(routes.start_command(self._app), {"arguments": arguments})
        self._id = started["id"]
        before = signal.getsignal(signal.SIGINT)
        if before != signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda *_: reactor.callFromThread(self._interrupt))
        self._background.run("sending the input", self._send_input())
        try:
            return await self._copy_output()
        except BrokenPipeError:  # as after "| head"
            await self._stop()
            return RunResult(status=SIGNALLED + signal.SIGPIPE)
        except OSError as error:
            await self._stop()
            raise OodError(f"can't write the command's output: {error.strerror}") from None
        finally:
            signal.signal(signal.SIGINT, before)
            await self._background.stop()

    async def _copy_output(self) -> RunResult:
        while True:
            output = await self._client.ask(routes.read_command_output(self._app, self._id))
            for descriptor, data in ((1, output["stdout"]), (2, output["stderr"])):
                if data:
                    await self._print(descriptor, self._filters[descriptor](b64decode(data)))
            if self._input_error is not None:
                raise self._input_error
            if output["result"] is not None:
                return msgspec.convert(output["result"], RunResult)

    async def _print(self, descriptor: int, data: bytes) -> None:
        """Write output, and keep the command's lease while a slow reader holds that up."""

        def write() -> None:
            with open(descriptor, "wb", closefd=False) as stream:
                stream.write(data)

        renewal = LoopingCall(lambda: self._background.run("renewing", self._renew()))
        _ = renewal.start(COMMAND_LEASE_SECONDS / 3, now=False)
        try:
            await _in_daemon_thread(write)
        finally:
            renewal.stop()

    async def _renew(self) -> None:
        with suppress(OodError):  # reading the output fails too, and says why
            await self._client.ask(routes.write_command_input(self._app, self._id), b"")

    async def _send_input(self) -> None:
        """Copy standard input. If that fails, the command is stopped before it sees an end."""
        request = routes.write_command_input(self._app, self._id)
        try:
            while data := await _in_daemon_thread(_read_input):
                while data:
                    progress = await self._client.ask(request, data)
                    if progress["closed"]:
                        return
                    data = data[progress["accepted"] :]
            await self._client.ask(request.with_query({"end": "true"}), b"")
        except OodError as error:
            if error.code != "not_found":  # else the command has ended
                self._input_error = error
                await self._stop()

    def _interrupt(self) -> None:
        self._background.run("interrupting the command", self._stop(interrupt="true"))

    async def _stop(self, **query: str) -> None:
        with suppress(OodError):  # its lease runs out
            await self._client.ask(routes.stop_command(self._app, self._id).with_query(query))


def _read_input() -> bytes:
    try:
        if os.isatty(0) and os.tcgetpgrp(0) != os.getpgrp():
            return b""  # reading would suspend this process
        return os.read(0, INPUT_BYTES)
    except OSError as error:
        raise OodError(f"can't read the standard input: {error.strerror}") from None


def _in_daemon_thread(work: Callable[[], T]) -> Deferred[T]:
    """Like ``deferToThread``, but the process can exit while ``work`` blocks."""
    done: Deferred[T] = Deferred()

    def run() -> None:
        try:
            reactor.callFromThread(done.callback, work())
        except (OSError, OodError):
            reactor.callFromThread(done.errback, Failure())  # type: ignore[no-untyped-call]

    Thread(target=run, daemon=True).start()
    return done
