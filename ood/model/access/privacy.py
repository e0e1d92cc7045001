"""The link to a private app, and whether a stranger's request reaches an app."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from ipaddress import ip_network
from shlex import quote

import msgspec

from ood.model.access.effective import AddressFilter, access_at, is_within
from ood.model.access.route_changes import has_public_name, stripped_prefix
from ood.model.document import App, Document
from ood.model.values.networks import EVERYBODY

LINK_PREFIX = "/_ood/enter?key="
"""The key is in the query, which statistics and error reports never record."""
LINK_TARGET = LINK_PREFIX.encode()
COOKIE_PREFIX = "ood-private-"
KEY_BYTES = 16
"""Too many to guess, so attempts need no rate limit."""
STRANGER = "203.0.113.1"
"""The client's address that probes report (RFC 5737): some servers trust local clients."""

_LINK = re.compile(rf"({re.escape(LINK_PREFIX)})\w+")


class PrivateLink(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The way into a private app.

    :ivar link: a URL that sets the cookie, and leads to the app's ``setupPath``.
    :ivar cookie: the value of a Cookie header, for scripts.
    :ivar needs_account: whether the app still waits for its first account.
    :ivar own_login: whether the app has a login of its own.
    :ivar note: what its recipe says about the first visit, such as how to log in; may be empty.
    :ivar password: the variable with the password that ood has generated; may be empty.
    """

    link: str
    cookie: str
    needs_account: bool
    own_login: bool
    note: str
    password: str = ""


def with_password_hint(note: str, password: str) -> str:
    """Add to a recipe's note the command that prints its password; ``{app}`` stands for the app."""
    hint = password and f"to see the password: ood run {{app}} -- printenv {quote(password)}"
    return "; ".join(filter(None, (note, hint)))


def cookie_for(key: str) -> str:
    """Return ``NAME=VALUE`` for a link's key. Names differ, because apps may share a host."""
    digest = hashlib.sha256(key.encode()).hexdigest()
    return f"{COOKIE_PREFIX}{digest[:8]}={digest[8:]}"


def without_link_key(url: str) -> str:
    return _LINK.sub(r"\1***", url) if LINK_PREFIX in url else url


def mounts(document: Document, name: str, path: str) -> Iterator[tuple[str, str]]:
    """Yield each app that routes to a path of the app ``name``, with its own path for that."""
    for front, app in document.apps.items():
        for prefix, route in app.routes.items():
            outer = stripped_prefix(prefix, route) + path
            if route.app == name and is_within(outer, prefix):
                yield front, outer


def is_open_to_strangers(document: Document, name: str, target: str) -> bool:
    """Whether a request from any address, without credentials, gets past ood's access rules."""
    app, path = document.apps[name], target.partition("?")[0]
    mounted = list(mounts(document, name, path))
    in_parent = [outer for front, outer in mounted if front == app.part_of] or [path]
    if not _admits(app, path) or not all(
        any(_admits(parent, outer) for outer in in_parent) for parent in document.ancestors(name)
    ):
        return False
    if mounted and not has_public_name(name, app):
        return any(_admits(document.apps[front], outer) for front, outer in mounted)
    return True


def _admits(app: App, path: str) -> bool:
    access = access_at(app, path)
    if app.private or access.users or access.auth_server or access.needs_certificate:
        return False
    addresses = AddressFilter(access.allow, access.deny)
    return any(addresses.allows(ip_network(everybody)) for everybody in EVERYBODY)
