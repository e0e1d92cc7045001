"""Finds the URLs of the databases that an app's variables describe, in one piece or in several."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple
from urllib.parse import quote

from ood.model.data.engines import PORTS, REDIS, TITLES
from ood.model.data.env_references import (
    SCHEMES,
    WORDS,
    database_references,
    portable_url_options,
    url_variables,
)
from ood.model.logins import Login

USUAL = "DATABASE_URL"
_PARTS = {
    "host": ("HOST", "HOSTNAME", "SERVER"),
    "port": ("PORT",),
    "user": ("USER", "USERNAME"),
    "password": ("PASSWORD", "PASS", "PASSWD", "PWD"),
    "name": ("DATABASE", "NAME", "DB", "DBNAME"),
    "engine": ("CONNECTION", "DIALECT", "CLIENT", "TYPE", "DRIVER"),
    "ssl": ("SSLMODE",),
}
_PLACEHOLDERS = {part: part for part in ("host", "port", "user", "password")} | {"name": "database"}
_GROUP = re.compile(
    rf"((?:.*_)?({'|'.join(WORDS)})_?(?:_CONNECTION__)?)(?:HOST|HOSTNAME|SERVER|USER|USERNAME)"
)
_NOT_FOR_PRODUCTION = re.compile(r"(?:^|_)(?:TEST|DEV|SHADOW|STAGING)(?:_|$)", re.I)
_REFERENCE = re.compile(r"\$\{(\w+)\}")


class EnvDatabase(NamedTuple):
    """A database that variables lead to.

    :ivar variable: the first of them.
    :ivar engine: empty if it can't be told; ``url`` is then useless.
    """

    variable: str
    engine: str
    name: str
    url: str

    def __str__(self) -> str:
        title = TITLES.get(self.engine, self.engine) or "an unknown kind of server"
        return f"{f'{self.name} in ' if self.name else ''}{title} ({self.variable})"


def env_databases(env: Mapping[str, str], likely: Collection[str] = ()) -> list[EnvDatabase]:
    """Return each database once, those with a URL first.

    :param likely: the engines that a name such as ``DB_HOST`` may stand for.
    """
    env = {
        name: _REFERENCE.sub(lambda named: env.get(named[1], named[0]), env[name])
        for name in sorted(env, key=lambda name: name != USUAL)
        if not _NOT_FOR_PRODUCTION.search(name)
    }
    whole = (
        EnvDatabase(each.variable, each.engine, each.database, env[each.variable])
        for each in database_references(env)
        if "://" in env[each.variable] and "{" not in each.host
    )
    found: list[EnvDatabase] = []
    for new in (*whole, *_composed({name.upper(): env[name] for name in env}, likely)):
        if not any(new.name == old.name and new.engine in {"", old.engine} for old in found):
            found.append(new)
    return found


def as_placeholders(env: Mapping[str, str], login: Login) -> dict[str, str]:
    """Return the variables that lead to a database, each with a placeholder for its value."""
    found = {
        name: f"{{{login.engine}.url}}{portable_url_options(env[name])}"
        for name in url_variables(env, login)
    }
    for reference in database_references(env):
        group = _GROUP.fullmatch(reference.variable)
        if group and "://" not in env[group[0]] and reference.may_be(login):
            found |= {
                group[1] + end: f"{{{login.engine}.{key}}}"
                for part, key in _PLACEHOLDERS.items()
                for end in _PARTS[part]
                if group[1] + end in env
            }
    return found


def _composed(env: Mapping[str, str], likely: Collection[str]) -> Iterator[EnvDatabase]:
    for group in filter(None, map(_GROUP.fullmatch, env)):
        host, port, user, password, name, dialect, ssl = (
            next(filter(None, (env.get(group[1] + end) for end in ends)), "")
            for ends in _PARTS.values()
        )
        engines = [each for each in PORTS if str(PORTS[each]) == port] or [*likely]
        engine = WORDS[group[2]] or SCHEMES.get(dialect.lower(), "")
        engine = engine or (engines[0] if len(engines) == 1 else "")
        if "sqlite" in dialect.lower() or "://" in host or not (name or engine == REDIS):
            continue
        host = "localhost" if not host or host.startswith("/") else host
        address = (f"[{host}]" if host.count(":") > 1 else host) + (port and f":{port}")
        login = f"{quote(user, safe='')}:{quote(password, safe='')}@" if user or password else ""
        url = f"{engine}://{login}{address}/{quote(name, safe='')}{ssl and f'?sslmode={ssl}'}"
        yield EnvDatabase(group[0], engine, name, url)
