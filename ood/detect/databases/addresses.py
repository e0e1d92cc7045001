"""Reads the addresses of databases that come with a site's sources."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import unquote

from msgspec import structs

from ood.detect.databases.connections import LOCAL, MARIADB, MONGODB, POSTGRES, REDIS, SERVER
from ood.model.logins import Login

PORTS: Mapping[str, int] = {POSTGRES: 5432, MARIADB: 3306, REDIS: 6379, MONGODB: 27017}
"""The ports that drivers use by default."""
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


def usual_login(engine: str, port: int = 0) -> Login:
    """Return the address of a server on this machine, without a user."""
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


def remote_host(part: str, value: str) -> str:
    """Return the other machine that the value of a variable names; empty if there is none."""
    host = _split(part, value).get("host", "")
    return host if _REMOTE.fullmatch(host) and host not in LOCAL else ""


def leads_to(login: Login, part: str, value: str) -> bool:
    """Whether the value of a variable agrees with the address and name of a database."""
    found = _split(part, value)
    if part == "url":
        found = {"host": "", "port": str(PORTS.get(login.engine)), "database": "", **found}
    own = {"host": {login.host}, "port": {str(login.port)}, "database": {login.database}}
    return all(found[key] in own[key] for key in own.keys() & found.keys())


def local_login(engine: str, parts: Mapping[str, str], values: Mapping[str, str]) -> Login | None:
    """Return the login in variables, if they lead to this machine and to no other.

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
    login = usual_login(engine, port)
    user, database, password = (found.get(part, "") for part in ("user", "database", "password"))
    has_password = bool({"password", "url", SERVER} & {*parts.values()}) and password.isprintable()
    if has_password and _NAME.fullmatch(user) and _NAME.fullmatch(database):
        return structs.replace(login, user=user, database=database, password=password)
    return login
