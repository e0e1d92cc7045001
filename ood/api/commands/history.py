"""Records the API's commands and uploads in the history, from their start until they end.

They outlast the request that starts them, so the cluster member that runs them writes the line.
"""

from __future__ import annotations

import shlex
from collections.abc import Awaitable, Callable, Sequence

from ood.api.browser import origin_of
from ood.api.commands.files import NameInUseError
from ood.api.commands.piped import PipedCommand
from ood.api.responses import WebRequest
from ood.events.action_log import ActionLog, outcome_of
from ood.model.apps.run_protocol import RunResult
from ood.model.monitoring.actions import DONE, FAILED, INTERRUPTED
from ood.model.secrecy.settings import mask_command

MERGED_OUTPUT = "exec 2>&1\n"
"""Precedes the command lines of the web interface."""
MASKED_LENGTH_MAX = 2000
"""Characters of a command to search for secrets; the history shows fewer."""

Judge = Callable[[RunResult], tuple[str, str]]
"""Returns the outcome and detail of an action that has ended."""


def command_line(arguments: Sequence[str]) -> str:
    """Return a command's first line, without possible secrets. Further lines may be its data."""
    match arguments:
        case ["sh", "-c", script]:
            text = script.removeprefix(MERGED_OUTPUT).strip()
        case _:
            text = shlex.join(arguments)
    first = text[:MASKED_LENGTH_MAX].partition("\n")[0]
    return mask_command(first) + ("" if first == text else " …")


def _of_command(result: RunResult) -> tuple[str, str]:
    if result.error:
        return FAILED if result.status else INTERRUPTED, result.error
    return FAILED if result.status else DONE, f"exit status {result.status}"


def _of_upload(result: RunResult) -> tuple[str, str]:
    return (FAILED, "the file was not saved") if result.error or result.status else (DONE, "")


class CommandHistory:
    """Each method waits for a command to start, and returns it."""

    def __init__(self, log: ActionLog | None) -> None:
        self._log = log

    async def command(
        self,
        request: WebRequest,
        app: str,
        arguments: Sequence[str],
        start: Awaitable[PipedCommand],
    ) -> PipedCommand:
        text = f"Run as {app}: {command_line(arguments)}"
        return await self._record(request, ("start_command", text, [app]), start, _of_command)

    async def upload(
        self, request: WebRequest, app: str, path: str, start: Awaitable[PipedCommand]
    ) -> PipedCommand:
        text = f"Upload {path} to {app}"
        return await self._record(request, ("upload_file", text, [app]), start, _of_upload)

    async def _record(
        self,
        request: WebRequest,
        line: tuple[str, str, Sequence[str]],
        start: Awaitable[PipedCommand],
        judge: Judge,
    ) -> PipedCommand:
        log, actor = self._log, origin_of(request)
        if log is None or actor is None:
            return await start
        action = log.begin(*line, actor)
        try:
            command = await start
        except NameInUseError:  # the client asks whether to replace the file
            log.discard(action)
            raise
        except BaseException as error:
            log.end(action, *outcome_of(error))
            raise
        _ = command.ended().addCallback(lambda result: log.end(action, *judge(result)))
        return command
