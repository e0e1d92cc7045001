"""Finds hard-coded database credentials, which no environment variable can override."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ood.detect.databases.clients import Connection
from ood.detect.databases.facts import DatabaseAccess, LoginLiteral
from ood.detect.source.index import SourceIndex
from ood.detect.source.syntax import Node
from ood.detect.source.values import TextValue
from ood.model.data.database_urls import LOCAL, SERVER
from ood.model.data.engines import MARIADB, MONGODB, POSTGRES, REDIS, SQL, default_url_variable

TEXT_LENGTH_MAX = 63
"""Characters of a name to keep, which is PostgreSQL's limit."""
_WITHOUT_PGPORT = ("sequelize", "sequelize-typescript", "@sequelize/core", "@mikro-orm/core")
"""Packages that pass the default port to the driver, which would otherwise read PGPORT."""


def hard_coded_access(
    index: SourceIndex, engine: str, connections: Sequence[Connection]
) -> DatabaseAccess:
    """Return the credentials and TLS options that an app hard-codes for one engine.

    The caller fills in the result's ``variables``.
    """
    every = [each for each in connections if each.suits(engine)]
    own = [
        each for each in every if not each.in_script and (each.parts or each.written_url)
    ] or every
    literals = tuple(_literals(engine, own))
    tls = next((each.tls for each in own if _demands_tls(index, engine, each.tls)), None)
    needs_port = engine == MARIADB or (engine == POSTGRES and index.project.uses(*_WITHOUT_PGPORT))
    takes_port = any("port" in each.parts or each.variables("url", SERVER) for each in every)
    passwordless = [each for each in every if not each.variables("password", "url")]
    return DatabaseAccess(
        literals=literals,
        users=tuple(_literal("user", user) for each in every if (user := each.fixed("user"))),
        portless=_place(own) if needs_port and not takes_port else "",
        passwordless=_place(passwordless),
        tls=tls.place if tls else "",
        url_overrides_tls=isinstance(tls, Node) and index.project.uses("pg"),
        remedy=_remedy(index, engine, own),
        at_default_address=engine in {REDIS, MONGODB} and any(map(_is_at_default_address, own)),
    )


def _literal(part: str, text: TextValue) -> LoginLiteral:
    return LoginLiteral(
        part, "" if part in {"password", "url"} else text.text[:TEXT_LENGTH_MAX], text.place
    )


def _literals(engine: str, connections: Sequence[Connection]) -> Iterator[LoginLiteral]:
    for part in ("host", "port", "user", "password", "database"):
        texts = [text for each in connections if (text := each.fixed(part))]
        if engine == MONGODB and part == "database":  # a name that the code selects beats the URL's
            selecting = (each.fixed(part) for each in connections if not each.written_url)
            if selected := [text for text in selecting if text and text.text not in {"", "admin"}]:
                yield _literal(part, selected[0])
                continue
        if texts and not any(each.variables(part, "url") for each in connections):
            yield _literal(part, texts[0])
    opening = [each for each in connections if each.written_url or "url" in each.parts]
    if engine == MONGODB and not any(each.takes_login for each in opening):
        yield from (_literal("url", each.written_url) for each in opening[:1] if each.written_url)


def _place(connections: Sequence[Connection]) -> str:
    places = (login.place for each in connections if (login := each.written_url or each.options))
    return next(places, "")


def _is_at_default_address(connection: Connection) -> bool:
    host = connection.fixed("host")
    return host.text in LOCAL if host else connection.suits(REDIS) and not connection.node.arguments


def _demands_tls(index: SourceIndex, engine: str, option: Node | TextValue | None) -> bool:
    """Whether a connection's TLS option would fail with a local database.

    PostgreSQL on the same machine has a self-signed certificate, and MariaDB may have none.
    """
    if option is None or engine not in SQL:
        return False
    if isinstance(option, TextValue):
        return "verify" in option.text or index.project.uses("pg")
    if (test := option.field("condition")) and "production" in test.text.lower():
        option = option.field("alternative" if "!" in test.operator else "consequence") or option
    verifies = option.get("rejectUnauthorized")
    is_lenient = engine == POSTGRES and verifies is not None and verifies.type != "true"
    return option.type in {"true", "object"} and not is_lenient


def _remedy(index: SourceIndex, engine: str, connections: Sequence[Connection]) -> str:
    """Return the change for a login that isn't a list of options in code; otherwise empty."""
    variable = default_url_variable(engine)
    for each in connections:
        url, options = each.written_url, each.options
        if url is not None:
            place = each.node.place if url.path.endswith(".json") else url.place
            return (
                f"in the source code, replace the whole URL ({place}) with "
                f"process.env.{variable}, without quotes"
            )
        if options is not None and options.path.endswith(".json"):  # it can't read variables
            change = "enter the credentials from the app's environment variables"
            if any(index.files("use_env_variable")):
                change = f'add the line "use_env_variable": "{variable}", below "production"'
            return f"in the source file {options.path}, {change}"
    return ""
