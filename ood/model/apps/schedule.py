"""Parses cron schedules as people write them."""

from __future__ import annotations

import re
from datetime import datetime, timezone
from typing import Any

from cronsim import CronSim, CronSimError

from ood.model.values.kinds import as_text, show_value

NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@nightly": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_NAMES = (
    *("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"),
    *("january", "february", "march", "april", "may", "june", "july", "august"),
    *("september", "october", "november", "december"),
)
_UNTIL_SUNDAY = re.compile(r"\b(?!(?:sun|0+)-)(\w+)-(?:sun|0+)\b", re.IGNORECASE)
_TIME_OF_DAY = re.compile(
    r"(?:every )?(?:(?:day|daily|nightly) |(mon|tue|wed|thu|fri|sat|sun)(?:[a-z]{,3}days?)? )?"
    r"(?:at )?([0-9]{1,2}):([0-9]{2})"
)
_MISTAKES = (
    (r"^(?:CRON_)?TZ ?=", "give the time zone separately (--timezone), or in the setting timezone"),
    (r"^@reboot", "to run a command whenever the app runs, add a background worker"),
    (r"^[\d* ,/-]*\w*(?:[,/-] | [,/-])", "remove the space in a list, range or step"),
    (r"^\S+(?: \S+){0,3}$|^\S+(?: \S+){6}", "it needs five fields, or six with seconds first"),
)
"""Explanations for an invalid schedule, where the parser would blame the wrong field."""


def parse_schedule(value: Any) -> str:
    """Return a schedule in a spelling that every version of ood in a cluster understands.

    :raises ValueError: it is invalid, or never due.
    """
    text = as_text(" ".join(value.split()) if isinstance(value, str) else value)
    fields = re.sub("[A-Za-z]{4,}", _abbreviate, _as_cron(text)).split()
    fields[-3:] = ("*" if field == "?" else field for field in fields[-3:])
    fields[-1] = _UNTIL_SUNDAY.sub(r"\1-7", fields[-1])
    schedule = " ".join(fields)
    try:
        next(CronSim(schedule, datetime(2000, 1, 1, tzinfo=timezone.utc)))
    except (CronSimError, StopIteration) as error:
        explanations = (reason for pattern, reason in _MISTAKES if re.search(pattern, text))
        reason = next(explanations, str(error) or "it is never due")
        raise ValueError(f"{show_value(text)} is not a valid schedule: {reason}") from None
    return schedule


def _as_cron(text: str) -> str:
    """Translate ``daily``, ``04:00`` or ``Monday 04:00``; return other text as it is."""
    if found := _TIME_OF_DAY.fullmatch(text.lower()):
        return f"{int(found[3])} {int(found[2])} * * {found[1] or '*'}"
    return NICKNAMES.get(f"@{text.lower().removeprefix('@')}", text)


def _abbreviate(word: re.Match[str]) -> str:
    return word[0][:3] if any(name.startswith(word[0].lower()) for name in _NAMES) else word[0]
