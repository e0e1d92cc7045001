"""Formats values for people, and escapes untrusted text."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from textwrap import wrap

from ood.cli.sections import SECTIONS
from ood.text.encoding import without_colours

_CONTROL = re.compile(
    # C0 except tab, DEL, C1, and bidirectional controls.
    "[\x00-\x08\x0a-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]"
)
CELL_WIDTH_MAX = 44
"""Characters beyond which a cell shifts only its own line, so that the others fit a terminal."""
HANG = 4
"""Indentation of continuation lines."""
# These patterns are compiled on first use, which saves most commands 3% of their time.
_COMMAND = r"(?<=[:;]) (?=(?:sudo )?(?:apt|cd|chown|journalctl|npm|ood|sed|ss|systemctl) [^;]+$)"
_BEGIN = r"(?:^ *|(?<=[:;,→|] )|(?<= or )|(?<=&& )|(?<=\())"
"""Text before a command in advice."""
_NAMES = "|".join(name for section in SECTIONS.values() for name in section)
_OOD_COMMAND = _BEGIN + f"(?=ood (?:{_NAMES}|-[a-z-]+)(?:[ ;,)]|$))"
"""One of ood's commands, as opposed to a sentence about ood."""
_FOR_ROOT = (
    _BEGIN + "(?=(?:apt install|chown|journalctl|modprobe|sysctl|tee|timedatectl set-ntp"
    "|systemctl (?:enable|restart|start)) )"
)
"""A system command that requires root."""
_SUDO = _BEGIN + "sudo (?=[a-z])"


def escape_controls(text: str) -> str:
    """Escape ``text`` for a terminal.

    An app's log contains text from anybody who sends requests. Control characters could retitle a
    terminal, hide lines or send commands to it, so they are escaped; colours are removed.
    """
    return _CONTROL.sub(_escaped, without_colours(text)).expandtabs()


def _escaped(match: re.Match[str]) -> str:
    code = ord(match[0])
    return f"\\x{code:02x}" if code < 256 else f"\\u{code:04x}"


def one_line(text: str) -> str:
    """Collapse all whitespace in ``text`` to single spaces, and escape control characters."""
    return escape_controls(" ".join(text.split()))


def with_sudo(text: str, env: Mapping[str, str], uid: int) -> str:
    """Add or remove ``sudo`` in the commands that ``text`` suggests, to suit the given user.

    Somebody who ran ood through sudo needs it for ood's commands, too. For a root login it is
    removed, because it may not even be installed.
    """
    if uid == 0 and "SUDO_USER" not in env:
        return re.sub(_SUDO, lambda match: match[0].removesuffix("sudo "), text)
    text = re.sub(_FOR_ROOT, lambda match: f"{match[0]}sudo ", text)
    return re.sub(_OOD_COMMAND, lambda match: f"{match[0]}sudo ", text) if uid == 0 else text


def suggested_commands(text: str) -> list[str]:
    """Return the first two words of each command of ood's or root's that ``text`` suggests."""
    return re.findall(rf"(?:{_OOD_COMMAND}|{_BEGIN}(?=sudo [a-z]))((?:sudo )?\S+ [\w-]+)", text)


def wrap_sentence(text: str, columns: int, hang: int = HANG, command: str = "") -> list[str]:
    """Wrap a sentence for a terminal.

    A command at its end gets a line of its own without wrapping, so that it can be copied.

    :param hang: indentation of continuation lines.
    :param command: that command; without it, as in the notes of a result, its program tells it.
    """
    if len(text) <= columns:
        return [text]
    head, *tail = (
        (text.removesuffix(command), command) if command else re.split(_COMMAND, text, maxsplit=1)
    )
    indent = " " * hang
    lines = wrap(
        head, columns, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return [*lines, *(indent + one for one in tail)]


def format_value(value: object) -> str:
    """Format a configured value as ``--set`` accepts it."""
    if value is None:
        return ""
    if isinstance(value, str):
        return escape_controls(value)
    return json.dumps(value, ensure_ascii=False)


def format_duration(milliseconds: int) -> str:
    """Format a duration with its two largest units."""
    seconds = milliseconds // 1000
    for name, size, below, below_size in (("d", 86400, "h", 3600), ("h", 3600, "m", 60)):
        if seconds >= size:
            return f"{seconds // size}{name} {seconds % size // below_size}{below}"
    if seconds >= 60:
        return f"{seconds // 60}m {seconds % 60}s"
    return f"{seconds}s"


def format_milliseconds(value: float | None) -> str:
    """Format a short duration; empty if unknown."""
    if value is None:
        return ""
    if value >= 10_000:
        return f"{value / 1000:.0f} s"
    if value >= 1000:
        return f"{value / 1000:.1f} s"
    return f"{value:.0f} ms" if value >= 10 else f"{value:.1f} ms"


def shorten_middle(text: str, most: int) -> str:
    """Shorten ``text`` to ``most`` characters by replacing its middle with an ellipsis.

    Both ends are kept, because names may differ at either.
    """
    if len(text) <= most:
        return text
    tail = max(most - 1, 0) // 2
    return f"{text[: max(most - 1 - tail, 0)]}…{text[len(text) - tail :]}"


def binary_size(count: int) -> str:
    """Format a number of bytes in powers of 1024, such as ``1.5 MB``."""
    value = float(count)
    for unit in ("B", "KB", "MB"):
        if value < 1024:
            return f"{value:.0f} {unit}" if unit == "B" else f"{value:.1f} {unit}"
        value /= 1024
    return f"{value:.1f} GB"


def pluralize(number: int, noun: str, plural: str = "") -> str:
    """Return ``number`` and ``noun``, in the plural if necessary."""
    return f"{number} {noun}" if number == 1 else f"{number} {plural or noun + 's'}"


def decimal_size(count: float) -> str:
    """Format the size of a backup or a transfer, in powers of 1000."""
    for unit in ("B", "kB", "MB", "GB"):
        if count < 1000:
            return f"{count:.0f} {unit}" if unit in {"B", "kB"} else f"{count:.1f} {unit}"
        count /= 1000
    return f"{count:.1f} TB"


def local_time(stamp: str) -> datetime:
    """Parse a time from the API, and convert it to the user's time zone."""
    return datetime.fromisoformat(stamp.replace("Z", "+00:00")).astimezone()


def format_time(stamp: str) -> str:
    """Format an API timestamp as local date and time, to the minute."""
    return f"{local_time(stamp):%Y-%m-%d %H:%M}"


def format_age(stamp: str, now: datetime) -> str:
    """Format the time elapsed since an API timestamp, such as ``2h 5m``."""
    return format_duration(max(round((now - local_time(stamp)).total_seconds() * 1000), 0))


def align_rows(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return the lines of a table. Nothing is cut: the end of a command matters, too."""
    escaped = [list(map(escape_controls, row)) for row in rows]
    widths = [
        max((len(cell) for cell in column if len(cell) <= CELL_WIDTH_MAX), default=0)
        for column in zip(*escaped, strict=True)
    ]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in escaped]
