"""Tells whether an app's databases have room for old and new workers at once."""

from __future__ import annotations

from contextlib import suppress

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime

from ood.common.background import with_timeout
from ood.databases.service import Databases
from ood.errors import OodError
from ood.interfaces.data import IConnectionCountingEngine
from ood.model.logins import Login

QUERY_SECONDS = 5.0
"""Longest wait for a database: one that hangs must not hold up a restart."""


async def connection_shortage(databases: Databases, clock: IReactorTime, app: str) -> str:
    """Describe a database that couldn't take an app's connections twice; empty if none is known."""

    async def shortage_of(login: Login) -> str:
        engine = databases.engine_of(login)
        if not IConnectionCountingEngine.providedBy(engine):
            return ""
        used, free = await IConnectionCountingEngine(engine).count_connections(login)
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
