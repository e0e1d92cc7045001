"""Finds errors in a program's output that the sandbox may have caused, and suggests a fix."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from ood.errors import Remedy
from ood.model.remedies import setting_remedy

RUN, WRITE, READ, CHANGE, CONNECT, FORK = "run", "write", "read", "change", "connect", "fork"
OPEN = "open"
"""Reading or writing: Node's message doesn't tell."""
SOCKET = "socket"
"""Connecting to a Unix socket that seems to be missing."""

ONLY_IF = "only if the app is meant to do that"
"""A refusal may as well be an intruder's attempt."""

DENIAL_MARKERS = re.compile(
    r"EACCES|EPERM|EROFS|ECONNREFUSED|connect ENOENT|EAGAIN|Permission denied|uv_thread_create"
)
"""A quick test for output that is worth reading line by line."""
LINE_LENGTH_MAX = 2000
"""Characters of a line to read; errors are named near its beginning."""

_READING = frozenset({"scandir", "opendir", "read"})
_CALL = re.compile(r"E(?:ACCES|PERM|ROFS): [a-z -]{1,30}, (\w+) '([^']+)'(?: -> '([^']+)')?")
_PATTERNS = (
    (RUN, re.compile(r"\bspawn(?:Sync)? (\S*/\S+) EACCES")),
    (RUN, re.compile(r"(?::|execute|command) ['‘]?([^\s'‘’]*/[^\s'‘’]+)['’]?: Permission denied")),  # noqa: RUF001
    (WRITE, re.compile(r"cannot (?:create|touch)(?: directory)? '?([^\s']+)'?: Permission denied")),
    (CONNECT, re.compile(r"ECONNREFUSED (?:127\.\d+\.\d+\.\d+|::1|0\.0\.0\.0):(\d{1,5})\b")),
    (SOCKET, re.compile(r"\bconnect ENOENT (/[^\s'\",]+)")),
    (FORK, re.compile(r"\bspawn(?:Sync)? (?:\S+ )?(EAGAIN)")),
    (FORK, re.compile(r"Assertion failed: .*(uv_thread_create)")),  # Node itself can't start
)
_ATTEMPTS = {
    RUN: "run {}",
    WRITE: "write {}",
    READ: "read {}",
    CHANGE: "change {}, which is part of its code",
    CONNECT: "connect to {}",
    FORK: "start more than {} processes and threads",
}


class FailedAttempt(NamedTuple):
    """An operation that an app's output reports as failed, perhaps due to the sandbox.

    :ivar action: the kind of operation, such as ``read``, ``write``, ``run`` or ``connect``.
    :ivar target: a path as the program has named it, or a port.
    """

    action: str
    target: str
    is_directory: bool = False


def failed_attempts(line: str) -> Iterator[FailedAttempt]:
    """Parse a line of an app's output for failures that the sandbox may have caused."""
    line = line[:LINE_LENGTH_MAX]
    if call := _CALL.search(line):
        name, path, second = call.groups()
        if second is not None:
            yield FailedAttempt(WRITE, second)
        if name not in ("symlink", "link"):
            reads = name in _READING or name == "copyfile"
            action = READ if reads else OPEN if name == "open" else WRITE
            yield FailedAttempt(action, path, name == "mkdir")
    for action, pattern in _PATTERNS:
        if found := pattern.search(line):
            yield FailedAttempt(action, found[1])


def describe_refusal(action: str, target: str) -> str:
    """Return the sentence that tells the user what the sandbox has denied."""
    return f"the sandbox did not allow the app to {_ATTEMPTS[action].format(target)}"


def setting_advice(app: str, key: str, values: Sequence[str], then: str = "restart") -> Remedy:
    """Return the remedy of setting a list such as ``allowWrite`` to ``values``."""
    plain = not any(re.search(r"[\s,]", value) for value in values)
    value = ",".join(values) if plain else msgspec.json.encode(values).decode()
    return setting_remedy(ONLY_IF, app, key, value, then)
