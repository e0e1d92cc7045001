"""Logins of databases: their names, passwords and URLs."""

from __future__ import annotations

import re
import secrets
from collections.abc import Container
from itertools import count
from urllib.parse import SplitResult, quote, unquote, urlsplit

from msgspec.structs import replace

from ood.model.data.engines import MONGODB_INTERNAL
from ood.model.logins import Login, canonical_host

LOOPBACK = "127.0.0.1"
"""Address for apps' connections, because not every driver supports sockets."""
PASSWORD_BYTES = 24
MONGODB = "mongodb"
SRV = "+srv"
"""End of the scheme of a URL whose servers are listed in the DNS."""
UNENCODED = (
    "its password has a character that must be percent-encoded "
    "(@ as %40, # as %23, / as %2F, ? as %3F, [ as %5B, ] as %5D)"
)
_PLAIN_NAME = re.compile(r"\w[\w.-]{0,62}", re.ASCII)
_RESERVED = re.compile(r"(?:ood-|ood_check|pg_).*|postgres|root|mysql|public|none", re.IGNORECASE)


def new_password() -> str:
    """Return a random password with each class of characters that MySQL's policy may require."""
    return f"{secrets.token_urlsafe(PASSWORD_BYTES)}_Aa1"


def new_login(engine: str, port: int, database: str, user: str) -> Login:
    """Return a login with a random password that needs no quoting, not even in URLs."""
    return Login(
        engine=engine,
        host=LOOPBACK,
        port=port,
        database=database,
        user=user,
        password=new_password(),
    )


def with_saved_name(login: Login, name: str) -> Login:
    """Return ``login`` with a restored database's original name, where that is possible.

    Only Redis and MongoDB allow it, because each app has its own server there. The app's code may
    contain the database's number or name.
    """
    is_numbered = login.database.isdecimal() and name.isdecimal()
    keeps = is_numbered or (login.engine == MONGODB and name not in {"", *MONGODB_INTERNAL})
    return replace(login, database=name) if keeps else login


def unused_database_name(wanted: str, taken: Container[str], longest: int) -> str:
    """Return an unused name like ``wanted`` that needs no quoting, such as ``wiki_example``.

    :param longest: the maximum length of the name.
    """
    plain = re.sub(r"[^a-z0-9]+", "_", wanted.lower()).strip("_") or "site"
    if plain[0].isdigit():
        plain = f"db_{plain}"
    candidates = (_numbered(plain, number, longest) for number in count(1))
    return next(name for name in candidates if name not in taken)


def conflicting_name(wanted: str, name: str) -> str:
    """Return the taken name that caused a new database's ``name`` to be numbered.

    For ``shop_2`` that is ``shop``. It is empty if :func:`unused_database_name` added no number.

    :param wanted: the name that was asked for, usually the app's.
    :param name: the name that the database got.
    """
    plain = unused_database_name(wanted, (), len(wanted) + len("db_site"))
    first, _, number = name.rpartition("_")
    return first if number.isdecimal() and first.endswith(plain) else ""


def _numbered(plain: str, number: int, longest: int) -> str:
    end = "" if number == 1 else f"_{number}"
    return plain[: longest - len(end)].rstrip("_") + end


def may_be_same_database(login: Login, other: Login) -> bool:
    """Whether two logins have the same engine, port and database name.

    Hosts aren't compared, because one host has many names. The numbered databases of a Redis server
    count as one: they are dumped and replaced together.
    """
    if (login.engine, login.port) != (other.engine, other.port):
        return False
    return login.engine == "redis" or login.database == other.database


def is_same_database(login: Login, other: Login) -> bool:
    return may_be_same_database(login, other) and canonical_host(login) == canonical_host(other)


def includes_database(whole: Login, login: Login) -> bool:
    """Whether replacing or removing the first database does the same to the second.

    That is so if they are the same, or are on the same Redis or ood-managed MongoDB server.
    """
    if whole.engine == MONGODB and not whole.external:  # it has all databases of its server
        login = replace(login, database=whole.database)
    return is_same_database(whole, login)


def is_local(login: Login) -> bool:
    return canonical_host(login) == LOOPBACK


def is_ordinary(login: Login) -> bool:
    """Whether ood may create a local login that an app has chosen, if its names are unused.

    It needs a password, and names that are neither special to a server or a client, nor ood's own.
    """
    names = (login.database, login.user)
    are_plain = all(_PLAIN_NAME.fullmatch(name) and not _RESERVED.fullmatch(name) for name in names)
    return is_local(login) and are_plain and bool(login.password) and login.password.isprintable()


def url_of(scheme: str, login: Login) -> str:
    """Return the connection URL of a database, including its password."""
    if login.port:
        address = (
            f"[{login.host}]:{login.port}" if ":" in login.host else f"{login.host}:{login.port}"
        )
    else:
        scheme, address = scheme if "," in login.host else scheme + SRV, login.host
    userinfo = f"{quote(login.user, safe='')}:{quote(login.password, safe='')}@"
    if scheme.startswith(MONGODB) and not login.user:  # its drivers refuse an empty name
        userinfo = ""
    options = f"?{login.options}" if login.options else ""
    return f"{scheme}://{userinfo}{address}/{quote(login.database, safe='')}{options}"


def parse_url(engine: str, port: int, url: str) -> Login:
    """Parse the URL of an external database into a login.

    :param port: the engine's default port.
    :raises ValueError: it is invalid; the message has the reason, but not the URL.
    """
    parts = _split(url)
    hosts = parts.netloc.rpartition("@")[2].lower()
    is_listed = engine == MONGODB and ("," in hosts or parts.scheme.endswith(SRV))
    try:
        found = 0 if is_listed else parts.port or port
    except ValueError:
        raise ValueError("its port isn't a number") from None
    if not parts.hostname:
        raise ValueError("it has no host")
    return Login(
        engine=engine,
        host=hosts if is_listed else parts.hostname,
        port=found,
        database=unquote(parts.path.removeprefix("/")),
        user=unquote(parts.username or ""),
        password=unquote(parts.password or ""),
        external=True,
        options=parts.query,
    )


def _split(url: str) -> SplitResult:
    """Split a URL, unless a part of its password could be taken for the host or the database."""
    rest = url.partition("://")[2]
    address = re.split("[/?#]", rest, maxsplit=1)[0]
    path, _, options = rest.removeprefix(address).partition("?")
    # After the host, an @ is valid only in an option's value, as in /shop?user=me@server.
    is_misplaced = (
        "@" in path or re.search("(?:^|&)[^=&]*@", options) or (not path and "@" in options)
    )
    if is_misplaced or "#" in rest or re.search(r"[][].*@", address):
        raise ValueError(UNENCODED)
    try:
        return urlsplit(url)
    except ValueError:
        raise ValueError("its host is invalid") from None
