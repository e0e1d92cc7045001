"""Finds stack traces in an app's output, whether plain, coloured or inside JSON."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, takewhile
from typing import NamedTuple

from ood.model.monitoring.diagnostics import CodeLocation
from ood.text.encoding import without_colours
from ood.text.truncation import truncate

FRAME_MARK = "    at "
SYSTEM_ERROR_MARK = "Error: E"
"""Errors of asynchronous system calls have no frames. Output without a mark needs no parsing."""
CAUSED_BY = "; caused by "
LINE_LENGTH_MAX = 1000
"""Longer lines of a stack trace are cut."""
MESSAGE_LINES_MAX = 60
"""Lines between an error's type and its first frame: ORMs and validators write dozens."""
FRAMES_MAX = 30
"""Frames kept of an error and its cause; V8 records ten of each by default."""

_TYPE = r"(?:[A-Za-z_]\w{0,60})?(?:Error|Exception)|error"
_HEADER = re.compile(
    rf"(?<![\w.])({_TYPE})(?: \[(\w+)\])?\]?(?::(?! +(?:{_TYPE})(?::| \[))|$)"
    r"|^(?!Trace:|\w*Warning:)([A-Z][a-z]+[A-Z]\w*):(?= )"
)
_CAUSE = re.compile(r"\s*(?:\[cause\]|cause|[Cc]aused by|parent|original): |\s+\[errors\]: ")
_WITHOUT_FRAMES = re.compile(rf"(.{{0,100}}?)\[((?:{_TYPE}): .*)\](?: \{{)?")
_SYSTEM_ERROR = re.compile(r"()(Error: E[A-Z]+: .*')")
_FRAME = re.compile(r"\s{2,}(?:at |\.\.\. \d+ lines matching)")
_POSITION = re.compile(r"\s+at (?:async )?(?:([^(]*) \()?(.+):(\d{1,9}):(\d{1,9})\)?(?: \{|,)?")
_JSON_STRING = re.compile(r'"(?:[^"\\]|\\.)*"?')
_CODE = re.compile(r"""(?:^ {2,4}code: '|"code":")([A-Za-z_]{2,60}|[A-Z\d]{5})['"]""")
"""The property ``code`` as Node or JSON has it: a word, or a code of SQL or Prisma."""
_PARAMETERS = re.compile(r"param(?:eter)?s:")


class StackTrace(NamedTuple):
    """An error as an app has reported it.

    :ivar message: on one line, with its type and cause; it may contain secrets.
    :ivar frames: innermost first, followed by those of its cause.
    :ivar code: its property ``code``, or that of its cause.
    """

    message: str
    frames: tuple[CodeLocation, ...]
    code: str = ""


def parse_stack_traces(text: str) -> list[StackTrace]:
    """Return the errors in a piece of output; an error's cause is part of it."""
    traces: list[StackTrace] = []
    before: Sequence[str] = ()
    for is_frame, lines in groupby(_plain_lines(text), lambda line: bool(_FRAME.match(line))):
        if not is_frame:
            before = list(lines)[-MESSAGE_LINES_MAX:]
            properties = takewhile(lambda line: line.startswith(" "), before)
            if traces and (code := next(filter(None, map(_CODE.match, properties)), None)):
                traces[-1] = traces[-1]._replace(code=code[1])
            continue
        message, frames = _message(before), parse_frames(lines)
        if not message:
            continue
        if traces and any(map(_CAUSE.match, before)):
            outer = traces.pop()
            message = f"{outer.message.partition(CAUSED_BY)[0]}{CAUSED_BY}{message}"
            frames = (*outer.frames, *frames)
        traces.append(StackTrace(message, frames[:FRAMES_MAX]))
    return traces


def parse_frames(lines: Iterable[str]) -> tuple[CodeLocation, ...]:
    """Return the positions in the lines of a stack trace."""
    found = (_POSITION.fullmatch(line[:LINE_LENGTH_MAX]) for line in lines)
    return tuple(
        CodeLocation(function=_function(name), file=file, line=int(line), column=int(column))
        for name, file, line, column in (match.groups("") for match in found if match)
    )


def _function(name: str) -> str:
    return "" if name.endswith(">") else name.partition(" [as ")[0].removeprefix("Object.")


def _plain_lines(text: str) -> Iterator[str]:
    for line in text.split("\n"):
        for part in _stack_in_json(line).split("\n"):
            plain = without_colours(truncate(part, LINE_LENGTH_MAX)).rstrip()
            bare = _WITHOUT_FRAMES.fullmatch(plain) or _SYSTEM_ERROR.fullmatch(plain)
            yield from (bare[1] + bare[2], f"{FRAME_MARK}<unknown>") if bare else (plain,)


def _stack_in_json(line: str) -> str:
    """Return the first JSON string in a line that has a stack trace, or else the line."""
    mark = rf"\n{FRAME_MARK}"
    for string in _JSON_STRING.findall(line) if mark in line else ():
        if mark in string:
            with suppress(ValueError):
                stack = str(json.loads(string)).encode(errors="replace").decode()  # noqa: TID251 - one string
                code = _CODE.search(line.partition(string)[2].partition("}")[0])
                return f"{stack}\n  code: '{code[1]}'" if code else stack
    return line


def _message(lines: Sequence[str]) -> str:
    """Return the error that ends with these lines; of a long one, the first and the last line."""
    for index in reversed(range(len(lines))):
        if header := _HEADER.search(lines[index]):
            rest = (line.strip() for line in (lines[index][header.end() :], *lines[index + 1 :]))
            parts = list(takewhile(lambda line: not _PARAMETERS.match(line), filter(None, rest)))
            text = " ".join((*parts[:1], *parts[1:][-1:]))
            return ": ".join(filter(None, (header[1] or header[3], text or header[2])))
    return ""
