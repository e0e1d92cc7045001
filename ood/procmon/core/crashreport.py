"""Reads the file that ``preload/flight.cjs`` leaves when a process dies.

Its content comes from the app's process, so everything is checked and limited.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Annotated

import msgspec
from msgspec import Meta

from ood.model.death import DeathReport, RequestInFlight

FILE_BYTES_MAX = 65_536
"""More than the preload module ever writes: 64 records of 256 bytes, or one short object."""
SLOT_BYTES = 256
REQUESTS_MAX = 32
"""Maximum number of requests recorded for one death."""
LONG_MILLISECONDS = 30_000
"""A request that took longer, such as an event stream, is unlikely to have killed the worker."""
NAMED_MAX = 3
"""Maximum number of requests to name as common to several deaths."""
ANYTHING = "*"

_TOKEN = re.compile(r"(?=[^/]*\d)[A-Za-z0-9_.~%+=-]{20,}")
_NUMBER = re.compile(r"\d+")

Text = Annotated[str, Meta(max_length=4096)]
RequestTuple = tuple[Text, Text, Annotated[float, Meta(ge=0)]]


class UncaughtException(msgspec.Struct, frozen=True):
    """An uncaught JavaScript exception, as the preload module reports it."""

    name: Text = ""
    message: Text = ""
    code: Text = ""
    stack: Text = ""


class _ReportFile(msgspec.Struct, frozen=True):
    error: UncaughtException | None = None
    requests: Annotated[tuple[RequestTuple, ...], Meta(max_length=REQUESTS_MAX)] = ()


@dataclass(frozen=True)
class CrashReport:
    """The requests in flight and the uncaught exception that a dying process has recorded.

    :ivar thrown: the exception that ended the process.
    """

    requests: tuple[RequestInFlight, ...] = ()
    thrown: UncaughtException | None = field(default=None)


EMPTY_REPORT = CrashReport()
_decode = msgspec.json.Decoder(_ReportFile).decode  # noqa: TID251 - the preload module's messages


def parse_crash_report(content: bytes) -> CrashReport:
    """Parse the crash report file of a Node process, ignoring invalid content."""
    if not content.startswith(b"{"):
        return CrashReport(_slots(content))
    try:
        report = _decode(content)
    except msgspec.MsgspecError:
        return EMPTY_REPORT
    return CrashReport(requests_in_flight(report.requests), report.error)


def _slots(content: bytes) -> tuple[RequestInFlight, ...]:
    found = []
    for start in range(0, min(len(content), FILE_BYTES_MAX), SLOT_BYTES):
        line, end, _ = content[start : start + SLOT_BYTES].partition(b"\n")
        method, space, path = line.decode("latin-1").partition(" ")
        if end and space and not line.startswith(b"\0"):
            found.append(RequestInFlight(method=method, path=mask_path(path)))
    return tuple(found[:REQUESTS_MAX])


def requests_in_flight(entries: Iterable[tuple[str, str, float]]) -> tuple[RequestInFlight, ...]:
    """Convert reported ``(method, path, age)`` tuples to records, masking secrets in paths."""
    return tuple(
        RequestInFlight(method=method, path=mask_path(path), age_ms=round(age))
        for method, path, age in entries
    )


def mask_path(path: str) -> str:
    """Remove likely secrets from a path: the query, and long tokens."""
    plain, *_ = re.split(r"[?#]", path, maxsplit=1)
    return "/".join(ANYTHING if _TOKEN.fullmatch(part) else part for part in plain.split("/"))


def _general(request: str) -> str:
    """Replace numbers in a request, because all users' pages run the same code."""
    method, _, path = request.partition(" ")
    parts = [ANYTHING if _NUMBER.fullmatch(part) else part for part in path.split("/")]
    return f"{method} {'/'.join(parts)}"


def _likely(death: DeathReport) -> set[str]:
    short = [
        request
        for request in death.requests
        if request.age_ms is None or request.age_ms < LONG_MILLISECONDS or death.cause == "hang"
    ]
    return {f"{request.method} {request.path}" for request in short}


def _common(sets: Sequence[set[str]]) -> tuple[int, list[str]]:
    """Return how many leading sets have elements in common, and those elements."""
    common, count = set(sets[0]) if sets else set(), 0
    for members in sets:
        if not common & members:
            break
        common, count = common & members, count + 1
    return count, sorted(common)


def describe_common_request(deaths: Sequence[DeathReport]) -> str:
    """Return the request that was in flight at several consecutive deaths; empty if there is none.

    :param deaths: newest first.
    """
    exact = [_likely(death) for death in deaths]
    count, named = _common(exact)
    wide, general = _common([{_general(request) for request in each} for each in exact])
    if wide > count:
        count, named = wide, general
    if count < 2 or len(named) > NAMED_MAX:
        return ""
    were = "was" if len(named) == 1 else "were"
    return f"{' and '.join(named)} {were} in progress in the last {count} crashes"
