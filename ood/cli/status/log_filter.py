"""Filters log lines, and searches the apps' log files directly.

Users of the ood command may read them, since both require the service's user. So a search through
hundreds of megabytes, or with an expensive pattern, doesn't delay the service.
"""

from __future__ import annotations

import gzip
import heapq
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import IO, cast

import msgspec

from ood.cli.connection import responses
from ood.common.clock import wall_time
from ood.common.paths import LOGS_DIRECTORY
from ood.errors import OodError
from ood.model.status import ACCESS_STREAM, LogLine
from ood.store.log_file import LINE_READ_MAX, LogFile, decode, lines_backwards
from ood.traffic import access


@dataclass(frozen=True)
class LogFilter:
    """Conditions that select log lines; those that are empty or None don't apply.

    :ivar since: earliest time, in the format of log lines.
    :ivar until: latest time.
    :ivar stream: only this stream, such as ``out``, ``err`` or ``access``.
    :ivar worker: only the worker with this instance number.
    :ivar pattern: must match somewhere in the line's text.
    :ivar invert: select the lines that don't match ``pattern`` instead.
    """

    since: str = ""
    until: str = ""
    stream: str | None = None
    worker: int | None = None
    pattern: re.Pattern[str] | None = None
    invert: bool = False

    @property
    def needs_search(self) -> bool:
        """Whether there are conditions that the service doesn't support."""
        asked = (self.since, self.until, self.pattern)
        return any(asked) or self.worker is not None

    def query(self, lines: int) -> dict[str, str]:
        """Return the API's parameters for the last ``lines``."""
        grep = self.pattern
        asked = {
            "since": self.since,
            "until": self.until,
            "stream": self.stream,
            "worker": None if self.worker is None else str(self.worker),
            "grep": None if grep is None else grep.pattern,
            "ignoreCase": "true" if grep is not None and grep.flags & re.IGNORECASE else None,
            "invert": "true" if self.invert else None,
        }
        return {"lines": str(lines), **{name: value for name, value in asked.items() if value}}

    def matches(self, line: responses.LogLine) -> bool:
        return (
            line["time"] >= self.since
            and (not self.until or line["time"] <= self.until)
            and self.stream in (None, line["stream"])
            and self.worker in (None, line["instance"])
            and (self.pattern is None or bool(self.pattern.search(line["text"])) != self.invert)
        )


class UnreadableLogError(OodError):
    """This user can't read the log files."""

    code = "unreadable"


def _file(home: Path, app: str, wanted: LogFilter) -> LogFile:
    directory = home / LOGS_DIRECTORY / app
    if wanted.stream == ACCESS_STREAM:
        directory /= access.DIRECTORY
    try:
        next(directory.iterdir(), None)
    except FileNotFoundError:
        pass  # it has not written anything yet
    except OSError as error:
        raise UnreadableLogError(
            f"can't read {directory}: {error.strerror}",
            "--since, --until, --grep and --worker read the files; run the command as the "
            "service's user",
        ) from None
    return LogFile(directory, wall_time, lambda _: None)


def _matching(raw: Iterable[bytes], wanted: LogFilter) -> Iterator[responses.LogLine]:
    parse: Callable[[bytes], LogLine | None] = (
        access.as_log_line if wanted.stream == ACCESS_STREAM else decode
    )
    lines = (msgspec.structs.asdict(line) for line in map(parse, filter(None, raw)) if line)
    return filter(wanted.matches, cast("Iterator[responses.LogLine]", lines))


def last_matching_lines(
    home: Path, app: str, wanted: LogFilter, count: int
) -> list[responses.LogLine]:
    """Return the last ``count`` matching lines of an app's log files, including rotated ones.

    Files that can't be read are skipped.

    :param home: the state directory.
    """
    file = _file(home, app, wanted)
    found: list[responses.LogLine] = []
    for path in (file.path, *_recent(file, wanted.since)):
        if len(found) >= count:
            break
        with suppress(OSError, EOFError):
            found.extend(islice(_matching(lines_backwards(path), wanted), count - len(found)))
    return found[::-1]


def all_matching_lines(
    home: Path, apps: Sequence[str], wanted: LogFilter
) -> Iterator[tuple[str, responses.LogLine]]:
    """Yield all matching log lines with their apps, in order of time.

    Only one line of each app is in memory at a time.

    :param home: the state directory.
    """
    files = [(app, _file(home, app, wanted)) for app in apps]
    each = [_forward(app, file, wanted) for app, file in files]
    return heapq.merge(*each, key=lambda entry: str(entry[1]["time"]))


def _forward(app: str, file: LogFile, wanted: LogFilter) -> Iterator[tuple[str, responses.LogLine]]:
    for path in (*reversed(_recent(file, wanted.since)), file.path):
        with suppress(OSError, EOFError), _opened(path) as opened:
            for line in _matching(_lines(opened), wanted):
                yield app, line


def _lines(opened: IO[bytes] | gzip.GzipFile) -> Iterator[bytes]:
    while raw := opened.readline(LINE_READ_MAX):
        yield raw.rstrip(b"\n")


def _opened(path: Path) -> IO[bytes] | gzip.GzipFile:
    compressed = path if path.suffix == ".gz" else path.with_name(f"{path.name}.gz")
    if path != compressed:
        with suppress(FileNotFoundError):  # it was compressed just now
            return path.open("rb")
    return gzip.open(compressed, "rb")


def _recent(file: LogFile, moment: str) -> list[Path]:
    """Return the files that were rotated after ``moment``, by their names."""
    plain = moment.translate(str.maketrans("", "", "-:"))
    return [path for path in file.rotated() if path.name >= plain]
