"""Searches an app's log files by time, worker and pattern."""

from __future__ import annotations

import re
import signal
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import parse_qsl

import msgspec
from twisted.internet.defer import DeferredSemaphore

from ood.api.responses import WebRequest, json_response
from ood.api.types import LOG_LINES_MAX, SEARCH_SECONDS_MAX
from ood.common.clock import MonotonicClock, to_rfc3339
from ood.control.logs.search_process import INVALID_PATTERN, PROGRAM, LogQuery, SearchRequest
from ood.errors import Fault, InvalidError, OodError
from ood.interfaces import IController
from ood.system import accounts
from ood.system.programs.calling import ProgramCrashError
from ood.system.programs.protocol import HelperProgramError
from ood.system.runner import Runner

START_SECONDS = 60
"""Time allowed for the process to start on a busy machine; it then enforces its own timeout."""
PROCESSES_MAX = 2
"""Maximum number of concurrent searches: each uses a whole CPU."""
_TIME_PREFIX = re.compile(r"(?:[0-9]{4}[0-9T:.Z-]*)?")


class SearchError(OodError):
    """A log search failed, for example by timing out."""

    code = "search"


class LogSearch:
    """Searches the log files of this machine, in a separate process.

    :param reactor: an IReactorProcess.
    :param home: ``$OOD_HOME``.
    """

    def __init__(self, controller: IController, home: Path, reactor: Any) -> None:
        self._controller = controller
        self._home = home
        self._runner = Runner(reactor, MonotonicClock(reactor))
        self._slots = DeferredSemaphore(PROCESSES_MAX)

    async def search_locally(self, request: WebRequest, app: str) -> bytes:
        """Respond with the matching lines from this machine."""
        return json_response(request, 200, {"lines": await self.search(app, parse_search(request))})

    async def search(self, app: str, wanted: LogQuery) -> Any:
        """Return the last matching lines."""
        self._controller.status(app)  # raises if there is no such app
        request = SearchRequest(str(self._home.absolute()), app, wanted)
        account, seconds = accounts.find_account(None, None), wanted.seconds + START_SECONDS
        try:
            async with self._slots:
                return await self._runner.call(PROGRAM, request, account, seconds=seconds)
        except HelperProgramError as error:
            if isinstance(error, ProgramCrashError) and error.ended.signal == signal.SIGALRM:
                raise SearchError(
                    f"the search took more than {wanted.seconds} s",
                    "search a shorter period (--since)",
                ) from None
            if error.code == INVALID_PATTERN:
                raise InvalidError([Fault("query", error.message)]) from None
            raise SearchError(f"the log of {app} can't be searched: {error.message}") from None


def parse_search(request: WebRequest) -> LogQuery:
    """Parse a request's query string into a log search.

    The pattern isn't compiled here, because that can take seconds.

    :raises InvalidError: a parameter is invalid.
    """
    _, _, query = request.uri.partition(b"?")
    try:
        wanted = msgspec.convert(dict(parse_qsl(query.decode())), LogQuery, strict=False)
    except (msgspec.ValidationError, UnicodeDecodeError) as error:
        raise InvalidError([Fault("query", str(error))]) from None
    for name, value, most in (
        ("lines", wanted.lines, LOG_LINES_MAX),
        ("seconds", wanted.seconds, SEARCH_SECONDS_MAX),
    ):
        if not 0 < value <= most:
            raise InvalidError([Fault(name, "is not valid", f"a whole number from 1 to {most}")])
    return msgspec.structs.replace(
        wanted, since=_as_logged("since", wanted.since), until=_as_logged("until", wanted.until)
    )


def _as_logged(name: str, moment: str) -> str:
    """Convert an RFC 3339 time to the format of log lines, which are compared as text."""
    try:
        return to_rfc3339(msgspec.convert(moment, Annotated[datetime, msgspec.Meta(tz=True)]))
    except (msgspec.ValidationError, OverflowError):
        if _TIME_PREFIX.fullmatch(moment):
            return moment  # it compares correctly as it is
        raise InvalidError([Fault(name, "is not a time", "such as 2026-01-31T12:00:00Z")]) from None
