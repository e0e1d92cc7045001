"""Explains why a site won't reach the database that ood has made for it."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote

from ood.detect.core.connections import MONGODB
from ood.detect.core.databases import TITLES, USUAL, SiteDatabases
from ood.detect.core.flow import Text

_NOUNS = {
    "host": "host",
    "port": "port",
    "user": "user",
    "password": "password",
    "database": "name",
}
TEXT_LENGTH_MAX = 63
"""Characters of a name to show, which is PostgreSQL's limit."""


def fixed_login(site: SiteDatabases, engine: str) -> tuple[str, str] | None:
    """Return the parts of a login that are written in the code, and how to replace them."""
    fixed, url = site.code.fixed(engine), site.code.written_url(engine)
    named = [
        f"{_NOUNS[part]}{'' if part == 'password' else f' {text.text[:TEXT_LENGTH_MAX]!r}'}"
        f" ({_place(text)})"
        for part, text in fixed.items()
    ]
    if url is not None and not named and engine == MONGODB and not site.code.parts(engine):
        named = [f"address ({_place(url)})"]
    if not named:
        return None
    return (
        f"its code fixes the database's {' and '.join(named)}, so it doesn't use the database "
        "that ood has for it",
        _remedy(site, engine, fixed, url),
    )


def _remedy(site: SiteDatabases, engine: str, fixed: Mapping[str, Text], url: Text | None) -> str:
    first = url or next(iter(fixed.values()))
    if first.path.endswith(".json"):  # it can't read variables
        if "use_env_variable" in "".join(site.code.files.values()):
            line = f'"use_env_variable": "{USUAL[engine]}",'
            return f'in {first.path} of its sources, add the line {line} below "production"'
        return f"in {first.path} of its sources, write the login that ood has set in its variables"
    if url is not None:
        return (
            f"in its sources, write process.env.{USUAL[engine]} in place of the whole URL "
            f"({_place(url)}), without quotes"
        )
    variables = " and ".join(f"process.env.DB_{_NOUNS[part].upper()}" for part in fixed)
    has_password = any("password" in each.parts for each in site.code.connections(engine))
    more = (
        "" if has_password or "user" not in fixed else ", and process.env.DB_PASSWORD as password"
    )
    return f"in its sources, write {variables} there, without quotes{more}"


def _place(text: Text) -> str:
    return f"{text.path}, line {text.line}"


def usual_mongodb(site: SiteDatabases, app: str) -> str:
    """Return advice for a site that can only use a MongoDB that every site could read."""
    cause = "its code expects MongoDB at 127.0.0.1:27017, without a password"
    fixed = fixed_login(site, MONGODB)
    if fixed is None:
        return f"{cause}, and reads no variable for another address; see ood help mongodb"
    commands = f"ood update {quote(app)} && ood database add {quote(app)} mongodb"
    return f"warning: {cause}. For a database of its own: {fixed[1]}, then: {commands}"


def login_warnings(site: SiteDatabases, app: str, engine: str) -> list[str]:
    """Return a warning if the site's code has a login of its own, or reads none."""
    if fixed := fixed_login(site, engine):
        return [f"warning: {fixed[0]}; {fixed[1]}, then: ood update {quote(app)}"]
    if site.reads(engine):
        return []
    parts = ", ".join(f"{{{engine}.{part}}}" for part in ("host", "port", "database", "user"))
    return [
        f"warning: ood found no variable from which it reads the login for "
        f"{TITLES.get(engine, engine)}. If its documentation names one, put that in place of NAME: "
        f"ood config -a {quote(app)} -s env.NAME {quote(f'{{{engine}.url}}')} (for separate "
        f"variables: {parts} and {{{engine}.password}})"
    ]
