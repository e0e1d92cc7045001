"""The process that searches an app's log files for :mod:`ood.control.logs.search`.

An expensive pattern only costs this process time, and ends with it. The service needs only
:class:`Search`, so the code that reads the files is imported in the process.
"""

from __future__ import annotations

import os
import re
import resource
import signal
import sys
from itertools import islice
from pathlib import Path

import msgspec

from ood.api.types import LOG_LINES_DEFAULT, SEARCH_SECONDS_MAX

INVALID_PATTERN = 3
"""Exit status if the pattern can't be compiled."""
MEMORY_BYTES_MAX = 1 << 30
"""Limit of the process: the longest answer takes a few hundred MB."""
NICENESS = 10
"""Lowers the priority of the process below that of sites."""


class Search(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Parameters of a search.

    :ivar lines: number of matching lines to return, counted from the end.
    :ivar first: whether to count them from the beginning instead.
    :ivar since: earliest time, in the format of log lines; the others, too, are as in
        :class:`~ood.cli.status.log_filter.Filter`.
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
        """:raises re.error: it is invalid."""
        flags = re.IGNORECASE if self.ignore_case else 0
        return None if self.grep is None else re.compile(self.grep, flags)


def main() -> None:
    """Write the lines that match the search on stdin, as JSON."""
    from ood.cli.console.input import STDIN, read_bytes  # noqa: PLC0415
    from ood.cli.status.log_filter import Filter, newest, since  # noqa: PLC0415

    home, app = sys.argv[1:]
    wanted = msgspec.json.decode(read_bytes(STDIN), type=Search)  # noqa: TID251 - of ood
    signal.alarm(wanted.seconds)
    os.nice(NICENESS)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        pattern = wanted.pattern()
    except (re.error, RecursionError, OverflowError) as error:
        sys.stderr.write(f"{error}\n")
        sys.exit(INVALID_PATTERN)
    conditions = Filter(
        wanted.since, wanted.until, wanted.stream, wanted.worker, pattern, wanted.invert
    )
    if wanted.first:
        lines = [line for _, line in islice(since(Path(home), [app], conditions), wanted.lines)]
    else:
        lines = newest(Path(home), app, conditions, wanted.lines)
    sys.stdout.buffer.write(msgspec.json.encode(lines))


if __name__ == "__main__":
    main()
