"""Placeholders in an app's ``args`` and ``env``, filled in when the app starts."""

from __future__ import annotations

import re
from collections.abc import Mapping

DATA = "{data}"
"""The app's data directory, if it has a source."""
PORT = "{port}"
"""Its port, for programs that take it as an argument instead of PORT."""
HOSTS = "{hosts}"
"""Its host names, for programs that check them, too."""
URL = "{url}"
"""Its URL for visitors, for programs that generate absolute links."""

INSTANCE = "{instance}"
"""The worker's number, for programs that read it from a variable of their own."""


def fill_placeholders(text: str, known: Mapping[str, str]) -> str:
    """Replace placeholders such as ``{port}`` in ``text`` with their values in ``known``."""
    for name, value in known.items():
        text = text.replace(name, value)
    return text


DATABASE = re.compile(r"\{\w+\.(?:url|host|port|database|user|password)\}")
"""A part of the app's database credentials, such as ``{postgres.url}``.

It is replaced only in the environment of processes, so that no setting contains a password.
"""


def database_port(known: Mapping[str, str], engine: str) -> str:
    """Return the port at which an app reaches a database; empty if it has none."""
    return known.get(f"{{{engine}.port}}", "")


def with_databases(env: Mapping[str, str], known: Mapping[str, str]) -> dict[str, str]:
    """Substitute database credentials into ``env``, dropping variables that refer to a database the
    app doesn't have.
    """
    filled = {
        name: fill_placeholders(value, known) if "{" in value else value
        for name, value in env.items()
    }
    return {name: value for name, value in filled.items() if not DATABASE.search(value)}
