"""Explains why a site won't reach the database that ood has made for it."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator, Mapping
from shlex import quote

from ood.detect.core.project import PACKAGE, Project, texts
from ood.detect.databases.connections import MONGODB
from ood.detect.databases.needs import SERVER_DIRECTORIES, TITLES, USUAL, SiteDatabases
from ood.detect.databases.sitecode import USUAL_PORTS
from ood.detect.source.flow import Text
from ood.detect.variables.passwords import file_variables, prefers_env_file
from ood.model.logins import Login

_NOUNS = {
    "host": "host",
    "port": "port",
    "user": "user",
    "password": "password",
    "database": "name",
}
TEXT_LENGTH_MAX = 63
"""Characters of a name to show, which is PostgreSQL's limit."""
_OLD_DRIVERS = {
    "mongoose": (re.compile(r"[0-4]\.|5\.[0-4]\."), "^5.13.0"),
    "mongodb": (re.compile(r"[0-2]\.|3\.[01]\."), "^3.7.0"),
}
"""Versions that only speak a protocol that MongoDB 5.1 has dropped, and the nearest that work."""
_REFUSED_USER = re.compile(r"""(?:(?:denied|failed) for user|\brole) ["']([^"'\n]{1,80})["']""")
_NOT_USED = "so it doesn't use the database that ood has for it"


def fixed_login(site: SiteDatabases, engine: str, port: str = "") -> tuple[str, str] | None:
    """Return the parts of a login that no variable can change, and how to replace them.

    :param port: that of the site's database, if it is known.
    """
    if engine == MONGODB:
        return _fixed_mongodb(site)
    fixed, url = site.code.fixed(engine, port), site.code.written_url(engine)
    faults = [_fixes(fixed)] if fixed else []
    if portless := site.code.without_port(engine, port):
        faults.append(
            f"takes no port for the database ({_place(portless)}) and goes to "
            f"{USUAL_PORTS[engine]} instead of {port}"
        )
    if not faults:
        return None
    cause = f"its code {', and '.join(faults)}, {_NOT_USED}"
    return cause, _remedy(site, engine, fixed, url, portless)


def _fixes(fixed: Mapping[str, Text]) -> str:
    named = (
        f"{_NOUNS[part]}{'' if part == 'password' else f' {text.text[:TEXT_LENGTH_MAX]!r}'}"
        f" ({_place(text)})"
        for part, text in fixed.items()
    )
    return f"fixes the database's {' and '.join(named)}"


def refused_login(site: SiteDatabases, engine: str, output: str) -> tuple[str, str] | None:
    """Like :func:`fixed_login`, for the one connection whose user a server has refused.

    A tool's settings may have a login of their own, while the site reads variables.
    """
    refused = _REFUSED_USER.search(output)
    for each in site.code.connections(engine) if refused else ():
        if (user := each.fixed("user")) and refused and user.text == refused[1]:
            parts = (part for part in _NOUNS if part != "host" or each.is_elsewhere)
            fixed = {part: text for part in parts if (text := each.fixed(part))}
            return f"its code {_fixes(fixed)}", _remedy(site, engine, fixed, each.written_url)
    for each in site.code.connections(engine) if "using password: NO" in output else ():
        if each.options and not (each.variables("password") or each.variables("url")):
            return (
                f"its settings take no password for the database ({_place(each.options)})",
                "in its sources, give them the option password: process.env.DB_PASSWORD",
            )
    return None


def bypasses(site: SiteDatabases, login: Login) -> bool:
    """Whether a site's code leads to another database than one that was given by its URL.

    Otherwise a login in the code is no fault: the user may have added the database for backups.
    """
    given = [each for each in site.code.connections(login.engine) if each.parts]
    return bool(given) and all(
        each.misses(login.host, login.port, login.database) for each in given
    )


def other_mongodb(site: SiteDatabases, login: Login) -> tuple[str, str] | None:
    """Return cause and remedy if a site's code names another database than the URL that ood has."""
    if login.engine != MONGODB or not login.external:
        return None
    given = (each for each in site.code.of_server(MONGODB) if each.written_url is None)
    for each in (each for each in given if each.fixed("database")):
        choices = [one for one in each.parts["database"] if isinstance(one, Text)]
        choices = [one for one in choices if "test" not in one.text] or choices
        if all(one.text not in {"", "admin", login.database} for one in choices):
            name = choices[0]
            other = name.text[:TEXT_LENGTH_MAX]
            return (
                f"its code uses the database {other!r} ({_place(name)}), but ood saves only "
                f"{login.database!r}",
                f"have ood forget that one, and add its URL again with /{other} as the path; see: "
                "ood help mongodb",
            )
    return None


def _fixed_mongodb(site: SiteDatabases) -> tuple[str, str] | None:
    given = [
        each
        for each in site.code.of_server(MONGODB)
        if each.written_url or each.call or each.variables("url")
    ]
    if not given or any(each.takes_login for each in given):
        return None
    url = given[0].written_url
    assert url is not None, "any other takes a login"
    is_partial = any(map(given[0].variables, given[0].parts))
    cause = (
        f"its code fixes {'part of ' * is_partial}the database's URL ({_place(url)}), {_NOT_USED}"
    )
    at_call = _at_call(site) if url.path.endswith(".json") else ""
    return cause, at_call or _remedy(site, MONGODB, {}, url)


def _at_call(site: SiteDatabases) -> str:
    """Return the change that makes a site use its MongoDB, wherever its URL comes from."""
    for call in filter(None, (each.call for each in site.code.of_server(MONGODB))):
        return (
            f"in its sources, write process.env.{USUAL[MONGODB]} in place of the first argument "
            f"of {call.text}(...) ({_place(call)})"
        )
    return ""


def _remedy(
    site: SiteDatabases,
    engine: str,
    fixed: Mapping[str, Text],
    url: Text | None,
    portless: Text | None = None,
) -> str:
    first = next(filter(None, (url, *fixed.values(), portless)))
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
    variables = variables.replace("process.env.DB_PORT", "Number(process.env.DB_PORT)")
    has_password = any("password" in each.parts for each in site.code.connections(engine))
    more = (
        "" if has_password or "user" not in fixed else ", and process.env.DB_PASSWORD as password"
    )
    changes = [f"write {variables} there, without quotes{more}"] if fixed else []
    if portless is not None:
        option = "port: Number(process.env.DB_PORT),"
        changes.append(f"add {option} after the opening brace in {_place(portless)}")
    return f"in its sources, {', and '.join(changes)}"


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


def old_mongodb_driver(project: Project, app: str) -> Iterator[str]:
    """Yield the cause and the remedy if the installed driver connects, but fails at each query."""
    for base in ("", *(f"{directory}/" for directory in SERVER_DIRECTORIES)):
        for name, (too_old, working) in _OLD_DRIVERS.items():
            if name not in texts(project.settings(f"{base}{PACKAGE}").get("dependencies")):
                continue
            version = str(project.settings(f"{base}node_modules/{name}/{PACKAGE}").get("version"))
            if old := too_old.match(version):
                yield (
                    f"its package {name} {old[0]}x is too old for MongoDB 5.1 and later; in {base}"
                    f'{PACKAGE} of its sources, change the version of "{name}" to "{working}", '
                    f"then: ood update {quote(app)}"
                )
            return


def login_warnings(
    site: SiteDatabases, app: str, engine: str, port: str = "", given: Iterable[str] = ()
) -> list[str]:
    """Return a warning if the site's code has a login of its own, or reads none.

    :param given: the values of the variables that the user has set.
    """
    if fixed := fixed_login(site, engine, port):
        return [f"warning: {fixed[0]}; {fixed[1]}, then: ood update {quote(app)}"]
    unread = unread_login(site, app, engine, given)
    if unread is None:
        return []
    at_call = _at_call(site) if engine == MONGODB else ""
    otherwise = at_call and f". Otherwise, {at_call}, then: ood update {quote(app)}"
    return [f"warning: {unread[0]}. {unread[1][0].upper()}{unread[1][1:]}{otherwise}"]


def unread_login(
    site: SiteDatabases, app: str, engine: str, given: Iterable[str]
) -> tuple[str, str] | None:
    """Return cause and remedy if no variable is known to lead the site to a database.

    :param app: empty if it doesn't exist yet.
    :param given: the values of the variables that the user has set.
    """
    if site.reads(engine) or any(f"{{{engine}." in value for value in given):
        return None
    parts = ", ".join(f"{{{engine}.{part}}}" for part in ("host", "port", "database", "user"))
    url = f"{{{engine}.url}}"
    setting = f"ood config -a {quote(app)} -s env.NAME {quote(url)}"
    setting = setting if app else f"--env NAME={quote(url)}"
    return (
        f"ood found no variable from which it reads the login for {TITLES.get(engine, engine)}",
        f"if its documentation names one, put that in place of NAME: {setting} (for separate "
        f"variables: {parts} and {{{engine}.password}})",
    )


def redirections(site: SiteDatabases, app: str, engine: str, new: Container[str]) -> Iterator[str]:
    """Yield a warning for each of the ``new`` variables that has led to another machine so far."""
    own = file_variables(site.project) if prefers_env_file(site.code.files.values()) else {}
    for name, host in site.remote_hosts(engine).items():
        if name in new and name not in own:
            yield (
                f"warning: in its sources, {name} leads to {host}; it now leads to ood's database "
                "instead. To keep the other one, set each variable of that login to the value in "
                f"its sources: ood config -a {quote(app)} -s {quote(f'env.{name}')} VALUE"
            )


def inherited_logins(
    site: SiteDatabases, app: str, settled: Container[str], given: Container[str]
) -> Iterator[str]:
    """Yield a warning for each database elsewhere that a new site gets from its sources.

    :param settled: the engines that it has, or is known to lack.
    :param given: the variables that the user has set.
    """
    for engine in (one for one in site.wanted() if one in USUAL and one not in settled):
        for name, host in site.remote_hosts(engine).items():
            if name not in given:
                yield (
                    f"warning: in its sources, {name} leads to {host}, so its data goes there. "
                    f"For a database of its own: ood database add {quote(app)} {quote(engine)}"
                )
