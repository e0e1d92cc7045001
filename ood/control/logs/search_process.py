"""The process that searches an app's log files for :mod:`ood.control.logs.search`.

An expensive pattern only costs this process time, and ends with it. The service needs only
:class:`LogQuery`, so the code that reads the files is imported in the process.
"""

from __future__ import annotations

import os
import re
import resource
import signal
from itertools import islice
from pathlib import Path
from typing import Any

import msgspec

from ood.api.types import LOG_LINES_DEFAULT, SEARCH_SECONDS_MAX
from ood.system.programs.protocol import HelperProgram, HelperProgramError

INVALID_PATTERN = 3
"""Error code if the pattern can't be compiled."""
MEMORY_BYTES_MAX = 1 << 30
"""Limit of the process: the longest answer takes a few hundred MB."""
NICENESS = 10
"""Lowers the priority of the process below that of apps."""


class LogQuery(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The parameters of a search in an app's log.

    :ivar lines: number of matching lines to return, counted from the end.
    :ivar first: whether to count them from the beginning instead.
    :ivar since: earliest time, in the format of log lines; empty for no limit.
    :ivar until: latest time, likewise.
    :ivar stream: selects one stream, such as ``out`` or ``err``.
    :ivar worker: selects one worker, by its number.
    :ivar grep: a regular expression to search each line for.
    :ivar invert: select the lines that don't match ``grep`` instead.
    :ivar seconds: timeout.
    """

    lines: int = LOG_LINES_DEFAULT
    first: bool = False
    since: str = ""
    until: str = ""
    stream: str | None = None
    worker: int | None = None
    grep: str | None = None
    ignore_case: bool = False
    invert: bool = False
    seconds: int = SEARCH_SECONDS_MAX

    def pattern(self) -> re.Pattern[str] | None:
        """Compile ``grep``, if it is set.

        :raises re.error: it is invalid.
        """
        flags = re.IGNORECASE if self.ignore_case else 0
        return None if self.grep is None else re.compile(self.grep, flags)


class SearchRequest(msgspec.Struct, frozen=True):
    """A search in the logs of one app, below the state directory ``home``."""

    home: str
    app: str
    search: LogQuery


PROGRAM = HelperProgram(
    "the search", __name__, SearchRequest, list[dict[str, Any]], reply_bytes_max=MEMORY_BYTES_MAX
)


def main(request: SearchRequest) -> list[dict[str, Any]]:
    """Search an app's log within time and memory limits; return lines in the API's format."""
    from ood.cli.status.log_filter import LogFilter, all_matching_lines, last_matching_lines  # noqa: PLC0415

    home, app, wanted = Path(request.home), request.app, request.search
    signal.alarm(wanted.seconds)
    os.nice(NICENESS)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        pattern = wanted.pattern()
    except (re.error, RecursionError, OverflowError) as error:
        raise HelperProgramError(str(error), code=INVALID_PATTERN) from None
    conditions = LogFilter(
        wanted.since, wanted.until, wanted.stream, wanted.worker, pattern, wanted.invert
    )
    if wanted.first:
        first = islice(all_matching_lines(home, [app], conditions), wanted.lines)
        return [dict(line) for _, line in first]
    return [dict(line) for line in last_matching_lines(home, app, conditions, wanted.lines)]
