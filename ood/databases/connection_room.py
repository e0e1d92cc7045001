"""Tells whether an app's databases have room for old and new workers at once."""

from __future__ import annotations

import re
from contextlib import suppress

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime

from ood.common.background import with_timeout
from ood.databases.clients import DatabaseError
from ood.databases.service import Databases
from ood.errors import OodError
from ood.interfaces.data import IConnectionCountingEngine
from ood.model.logins import Login

QUERY_SECONDS = 5.0
"""Longest wait for a database: one that hangs must not hold up a restart."""
_FULL = re.compile(
    r"too many (?:connections|clients)|remaining connection slots|max_user_connections", re.I
)
"""A server's refusal of the very connection that would count the others."""


async def connection_shortage(databases: Databases, clock: IReactorTime, app: str) -> str:
    """Describe a database that couldn't take an app's connections twice; empty if none is known."""

    async def shortage_of(login: Login) -> str:
        engine = databases.engine_of(login)
        if not IConnectionCountingEngine.providedBy(engine):
            return ""
        try:
            used, free = await IConnectionCountingEngine(engine).count_connections(login)
        except DatabaseError as error:
            is_full = _FULL.search(f"{error.message} {error.stderr}")
            return f"{engine.title} accepts no more connections" if is_full else ""
        free = max(free, 0)
        text = f"the app has {used} connections to {engine.title}, which has room for {free} more"
        return text if used > free else ""

    forwarded = (databases.with_app_user(app, remote.here) for remote in databases.remote(app))
    for login in (*databases.of(app), *forwarded):
        # A server that merely speaks the protocol may answer with something other than numbers.
        with suppress(OodError, defer.TimeoutError, ValueError):
            if shortage := await with_timeout(shortage_of(login), QUERY_SECONDS, clock):
                return shortage
    return ""
