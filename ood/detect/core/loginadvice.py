"""Explains why a site won't reach the database that ood has made for it."""

from __future__ import annotations

from shlex import quote

from ood.detect.core.databases import TITLES, SiteDatabases

_NOUNS = {"host": "host", "user": "user", "password": "password", "database": "name"}
TEXT_LENGTH_MAX = 63
"""Characters of a name to show, which is PostgreSQL's limit."""


def fixed_login(site: SiteDatabases, engine: str) -> tuple[str, str] | None:
    """Return the parts of a login that are written in the code, and how to replace them."""
    fixed = site.code.fixed(engine)
    if not fixed:
        return None
    named = [
        f"{_NOUNS[part]}{'' if part == 'password' else f' {text.text[:TEXT_LENGTH_MAX]!r}'}"
        f" ({text.path}, line {text.line})"
        for part, text in fixed.items()
    ]
    variables = " and ".join(f"process.env.DB_{_NOUNS[part].upper()}" for part in fixed)
    return (
        f"its code fixes the database's {' and '.join(named)}, so it doesn't use the database "
        "that ood has for it",
        f"in its sources, write {variables} there, without quotes",
    )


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
