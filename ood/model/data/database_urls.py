"""Reads the addresses of databases from environment variables."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from urllib.parse import unquote

from msgspec import structs

from ood.model.data.engines import PORTS
from ood.model.logins import Login
from ood.model.values.placeholders import DATABASE

SERVER = "server"
"""A part of a login: a URL to which the app appends the database's name."""
LOCATING = frozenset({"url", "host", SERVER})
"""The parts of a login that say where the server is."""
LOCAL = frozenset({"localhost", "127.0.0.1", "::1", "[::1]", "0.0.0.0"})  # noqa: S104 - not bound
PORT_MAX = 65535
LOOPBACK = "127.0.0.1"
_URL = re.compile(
    r"[\w+]+://(?:(?P<user>[^:@/]*)(?::(?P<password>.*))?@)?(?P<host>\[::1\]|[^:/?]*)"
    r"(?::(?P<port>[^/?]*))?(?:/(?P<database>[^?]*))?(?:\?(?!.*\b(?:host|socket\w*)=).*)?"
)
_REFERENCE = re.compile(r"\$\{(\w+)\}")
_NAME = re.compile(r"\w[\w.-]{0,62}")
_REMOTE = re.compile(r"(?!your|host\.docker)[\w-]{1,63}(?:\.[\w-]{1,63})+", re.IGNORECASE)
"""Another machine; a name without a dot is that of a developer's container."""


def default_login(engine: str, port: int = 0) -> Login:
    """Return a login for a database server on localhost, without user or database name."""
    port = port or PORTS[engine]
    return Login(
        engine=engine, host=LOOPBACK, port=port, database="", user="", password="", external=True
    )


def _split(part: str, value: str) -> dict[str, str]:
    """Return the parts of a login in the value of a variable."""
    if part not in {"url", SERVER}:
        return {part: value}
    url = _URL.fullmatch(value)
    return {key: unquote(text) for key, text in url.groupdict().items() if text} if url else {}


def names_host(value: str, host: str) -> bool:
    """Whether a variable's value is ``host``, or a URL with it."""
    return _split("url", value).get("host", value) == host


def remote_host(part: str, value: str) -> str:
    """Return the remote database host in a variable's value; empty if there is none.

    :param part: the login field that the variable holds, such as ``url`` or ``host``.
    """
    host = _split(part, value).get("host", "")
    return host if _REMOTE.fullmatch(host) and host not in LOCAL else ""


def matches_login(login: Login, part: str, value: str) -> bool:
    """Whether the value of a variable agrees with the address and name of a database."""
    found = _split(part, value)
    if part == "url":
        found = {"host": "", "port": str(PORTS.get(login.engine)), "database": "", **found}
    own = {"host": {login.host}, "port": {str(login.port)}, "database": {login.database}}
    return all(found[key] in own[key] for key in own.keys() & found.keys())


def local_login(engine: str, parts: Mapping[str, str], values: Mapping[str, str]) -> Login | None:
    """Extract a database login from environment variables; None unless it is on localhost.

    It has a user only if it is complete and plain enough to be tried.

    :param parts: the part of the login that each variable holds.
    """
    found: dict[str, str] = {}
    for name in sorted(parts.keys() & values.keys(), key=lambda name: (parts[name] == "url", name)):
        value = _REFERENCE.sub(lambda named: values.get(named[1], named[0]), values[name])
        if remote_host(parts[name], value):
            return None
        found |= _split(parts[name], value)
    number = found.get("port", "")
    port = int(number) if re.fullmatch("[0-9]{1,5}", number) else PORTS[engine]
    if found.get("host") not in LOCAL or port > PORT_MAX:
        return None
    login = default_login(engine, port)
    user, database, password = (found.get(part, "") for part in ("user", "database", "password"))
    has_password = bool({"password", "url", SERVER} & {*parts.values()}) and password.isprintable()
    if has_password and _NAME.fullmatch(user) and _NAME.fullmatch(database):
        return structs.replace(login, user=user, database=database, password=password)
    return login


def variables_for_other_database(
    env: Mapping[str, str], wanted: Mapping[str, str], engine: str, logins: Sequence[Login] = ()
) -> list[str]:
    """Return the variables in ``env`` that point to a database other than the app's own.

    :param logins: the app's; one that was given by its URL may be spelled out in variables, too.
    """
    locating = {f"{{{engine}.{part}}}": part for part in ("url", "host", "port", "database")}
    parts = {
        name: locating[value]
        for name, value in wanted.items()
        if value in locating and name in env and not DATABASE.search(env[name])
    }
    for login in (login for login in logins if login.engine == engine and login.external):
        if all(matches_login(login, part, env[name]) for name, part in parts.items()):
            return []
    return [name for name, part in parts.items() if part != "port"]
