"""Matches the variables that an app reads with the placeholders for its mail server."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable

from ood.model.apps.variables import is_build_time_variable
from ood.model.variable_table import VariableRow

_PARTS = {
    "url": "URL|URI|DSN|CONNECTION_URL",
    "host": "HOST|HOSTNAME|SERVER",
    "port": "PORT",
    "user": "(?:AUTH_)?(?:USER|USERNAME|LOGIN)",
    "password": "(?:AUTH_)?(?:PASS|PASSWORD|PWD)",
    "secure": "SECURE|SSL",
    "from": "(?:FROM|SENDER)(?:_ADDRESS|_EMAIL)?",
}
_NAME = re.compile(
    r"(?P<stem>(?:\w+_)?(?:SMTP|E?MAIL|(?:NODE)?MAILER)(?:_SERVER)?)_"
    f"(?:{'|'.join(f'(?P<{part}>{words})' for part, words in _PARTS.items())})"
)
_SENDER = re.compile(r"(?:FROM|SENDER)_EMAIL")


def mail_variables(rows: Iterable[VariableRow]) -> dict[str, str]:
    """Return a placeholder for each variable that seems to describe an SMTP server.

    A login needs an address beside it: without one, the app would send it to a server of its own.
    """
    stems: dict[str, dict[str, str]] = defaultdict(dict)
    senders = []
    for row in (row for row in rows if not is_build_time_variable(row.name)):
        found = _NAME.fullmatch(row.name)
        if _SENDER.fullmatch(row.name) or (found and found["from"]):
            senders.append(row.name)
        elif found and (part := _part(row, str(found.lastgroup))):
            stems[found["stem"]][row.name] = part
    parts = {
        name: part
        for names in stems.values()
        if {"url", "host"} & {*names.values()}
        for name, part in names.items()
    }
    parts |= dict.fromkeys(senders if parts else (), "from")
    return {name: f"{{smtp.{part}}}" for name, part in parts.items()}


def _part(row: VariableRow, part: str) -> str:
    """Tell a host from a URL by its example, and an SMTP URL from a link in a mail."""
    example = row.example or row.default
    if example.startswith(("smtp:", "smtps:")) or (row.name == "EMAIL_SERVER" and not example):
        return "url"
    is_other = "://" in example or (part == "url" and "SMTP" not in row.name)
    return "" if is_other else part
