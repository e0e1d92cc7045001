"""Watches what an app's databases are doing, for some seconds."""

from __future__ import annotations

import dataclasses
from shlex import quote

from msgspec.structs import replace
from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import with_timeout
from ood.databases.service import Databases
from ood.diagnostics.queries.core.summary import ObservedQuery, summarize
from ood.errors import LossyRemedy, OodError
from ood.interfaces.data import ISessionSamplingEngine
from ood.model.logins import Login

PAUSE_SECONDS_MIN = 0.12
"""Time between samples: InnoDB refreshes its views only if nobody has read them for 0.1 s."""
SAMPLES_MAX = 100
"""Bounds the client's output; a longer observation has longer pauses."""
GRACE_SECONDS = 10.0
"""Additional time for a busy or distant server, after which the observation is given up."""
QUERIES_MAX = 20
"""Statements in a result; the others take too little time to explain anything."""


class QueryObserver:
    """Samples the sessions of an app's PostgreSQL and MariaDB databases.

    :param clock: the real clock.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, databases: Databases) -> None:
        self._clock, self._databases = clock, databases

    async def observe(self, app: str, seconds: float) -> list[ObservedQuery]:
        """Return the statements that run in the next ``seconds``, by total time, longest first.

        A database that can't be sampled is left out. Without any, this returns at once.
        """
        databases = self._databases
        forwarded = (
            databases.with_app_user(app, replace(remote.here, external=True, instance=""))
            for remote in databases.remote(app)
        )
        logins = (*databases.of(app), *forwarded)
        each = [
            defer.Deferred.fromCoroutine(self._observe(app, login, seconds)) for login in logins
        ]
        try:
            results = await defer.gatherResults(each, consumeErrors=True)
        except defer.FirstError as error:
            error.subFailure.raiseException()
        found = (query for queries in results for query in queries)
        return sorted(found, key=lambda query: -query.seconds)[:QUERIES_MAX]

    async def _observe(self, app: str, login: Login, seconds: float) -> list[ObservedQuery]:
        try:
            work = self._sample(app, login, seconds)
            return await with_timeout(work, seconds + GRACE_SECONDS, self._clock)
        except (OodError, defer.TimeoutError) as error:
            self.log.info("can't sample the queries of {login}: {why}", login=login, why=str(error))
            return []

    async def _sample(self, app: str, login: Login, seconds: float) -> list[ObservedQuery]:
        engine = self._databases.engine_of(login)
        if not ISessionSamplingEngine.providedBy(engine):
            return []
        pause = max(seconds / SAMPLES_MAX, PAUSE_SECONDS_MIN)
        count = max(round(seconds / pause), 1)
        samples = await ISessionSamplingEngine(engine).sample_sessions(login, count, pause)
        queries = summarize(samples, engine.title, login.port)
        shell = f"ood database shell {quote(app)} {quote(login.engine)}"
        return [_with_remedy(query, ISessionSamplingEngine(engine), shell) for query in queries]


def _with_remedy(query: ObservedQuery, engine: ISessionSamplingEngine, shell: str) -> ObservedQuery:
    if query.holder is None:
        return query
    sql = engine.sql_to_end(query.holder.session, int(query.holder.time))
    text = f"To end session {query.holder.session}, which rolls back its uncommitted changes"
    return dataclasses.replace(query, remedy=LossyRemedy(text, f"echo {quote(sql)} | {shell}"))
