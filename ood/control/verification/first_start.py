"""Checks whether a new app works: it keeps running, and its first page isn't an error."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import timedelta
from shlex import quote
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.clock import stamp, wall_time
from ood.common.speed import wait_seconds
from ood.control.verification.home_page import Page
from ood.detect.facts import Facts
from ood.errors import WorkerError
from ood.events import Event, EventBus
from ood.interfaces import IApp, ILogs
from ood.model.document import App
from ood.procmon.core.causes import Cause, explain_page
from ood.procmon.core.nodeerrors import NO_COLUMN, NO_TABLE
from ood.procmon.crashes.site import site_facts

WATCHED_SECONDS_MIN = 1.0
"""Minimum time to watch an app: most notice missing resources as soon as they listen."""
WATCHED_SECONDS_MAX = 10.0
"""Maximum time to watch an app, however long minUptime is."""
SERVER_ERROR = 500
"""Lowest HTTP status code for a server error."""
NOT_FOUND = 404
UNAVAILABLE = 503
"""Status from an app that listens but is still initializing, for example a new database."""
READY_SECONDS_MAX = 120.0
"""Maximum wait for such an app, because the user is waiting."""
SETTLING_SECONDS = 3.0
"""The same for other errors: many apps listen first, and create their tables a moment later."""
RETRY_SECONDS = 1.0
"""Interval between requests to such apps."""
LINES_READ = 100
"""Lines in which to look for the cause: some errors are longer than a screen."""
EARLIER_LINES_READ = 1000
"""The same for an app that has served for a while: a few dozen errors with their stacks."""
LINES_SHOWN = 10
"""Lines of the app's log in an error, which usually contain a stack trace."""
DISTRUSTS = re.compile(r'"trustProxyHeaders" was not set up')
NOT_RENDERED = (
    "Angular doesn't trust ood's proxy headers, so its pages may lack their rendered text. In "
    "the source code, give AngularNodeAppEngine the option trustProxyHeaders: true"
)


class AskPage(Protocol):
    def __call__(
        self, app: IApp, host: str, path: str, /, *, secure: bool = False
    ) -> Awaitable[Page]: ...


def _redirect_loop(name: str) -> str:
    return (
        "its home page redirects to itself, even over HTTPS, so browsers can't open it. ood "
        "terminates HTTPS, so turn off the app's own redirect, or have it trust "
        f"X-Forwarded-Proto. Then: ood restart {quote(name)}"
    )


def _has_health_check(app: App) -> bool:
    """Whether another page than the home page says if the app is available."""
    return app.health_path not in {None, "/"}


def _missing_frontend(name: str, directory: str) -> list[str]:
    if not directory:
        return []
    where = "" if directory == "." else f" in {directory}"
    return [
        f"{name} has no home page (404), although its source code has a front end{where}. The "
        "front end wasn't built, or the app doesn't serve it; see the app's README, and ood help "
        "projects"
    ]


class FirstStart:
    """:param events: reports deaths.
    :param logs: the apps' logs.
    :param note_status: called with an app's name and the status of its home page.
    :param logins: returns the values for placeholders of an app's databases.
    :param latest_facts: returns the result of an app's last source analysis, if there is one.
    """

    def __init__(
        self,
        clock: IReactorTime,
        events: EventBus,
        logs: ILogs,
        ask_page: AskPage,
        note_status: Callable[[str, int], None] = lambda *_: None,
        *,
        logins: Callable[[str], Mapping[str, str]] = lambda _: {},
        latest_facts: Callable[[str, App], Facts | None] = lambda *_: None,
    ) -> None:
        self._clock = clock
        self._events = events
        self._logs = logs
        self._ask_page = ask_page
        self._note_status = note_status
        self._logins = logins
        self._latest_facts = latest_facts

    async def watch(self, name: str, app: IApp, placed: App) -> Page:
        """Return the app's home page once the app has stayed up for a while and is ready.

        :param placed: its settings, with its real directory.
        :raises WorkerError: it died soon after its start, or its first page is an error.
        """
        seconds = min(max(placed.min_uptime / 1000, WATCHED_SECONDS_MIN), WATCHED_SECONDS_MAX)
        decided: Deferred[bool] = Deferred()
        awaited = {"page", "time"}

        def decide(survived: bool) -> None:
            if not decided.called:
                decided.callback(survived)

        def completed(what: str) -> None:
            awaited.discard(what)
            if not awaited:
                decide(survived=True)

        def on_event(event: Event) -> None:
            if (event.kind, event.app) == ("death", name):
                self._clock.callLater(0, decide, survived=False)  # the death is recorded by then

        timer = self._clock.callLater(wait_seconds(seconds), completed, "time")
        unsubscribe = self._events.subscribe(on_event)
        pages = [Page(0)]
        page = Deferred.fromCoroutine(self._home_page(name, app, placed)).addCallback(pages.append)
        _ = page.addCallback(lambda _: completed("page"))
        try:
            survived = await decided
        finally:
            unsubscribe()
            page.cancel()
            if timer.active():
                timer.cancel()
        if not survived:
            self._raise_death(name, app)
        self._note_status(name, pages[-1].status)
        is_intended = pages[-1].status == UNAVAILABLE and _has_health_check(placed)
        if pages[-1].status >= SERVER_ERROR and not is_intended:
            await self._raise_page(name, placed, pages[-1].status)
        return pages[-1]

    async def warnings(
        self, name: str, app: IApp, placed: App, page: Page, facts: Callable[[], Awaitable[Facts]]
    ) -> list[str]:
        """Return the signs that visitors won't see the site, although it answers."""
        log = await self.workers_log(name, app)
        found = [NOT_RENDERED] if any(map(DISTRUSTS.search, log)) else []
        if placed.proxied_because():  # rules may serve the page and its scripts
            return found
        host = placed.main_host(name)
        if page.loops and (await self._ask_page(app, host, "/", secure=True)).loops:
            return [*found, _redirect_loop(name)]
        if page.status == UNAVAILABLE:
            found.append("its health check passes, but its home page is unavailable (503)")
        if page.status == NOT_FOUND:
            found += _missing_frontend(name, (await facts()).build.unshown_frontend)
        return found + await self._missing_files(host, app, page)

    async def workers_log(self, name: str, app: IApp, since: str = "") -> list[str]:
        """Return what an app has written since a time, or since its youngest worker started."""
        uptimes = [worker.uptime_ms for worker in app.status().workers if worker.uptime_ms]
        since = since or stamp(wall_time() - timedelta(milliseconds=min(uptimes, default=0)))
        lines = await self._logs.tail(name, EARLIER_LINES_READ)
        return [line.text for line in lines if line.time >= since and line.stream != "ood"]

    def logged_cause(self, name: str, placed: App, log: Sequence[str]) -> Cause | None:
        """Return the error of a database that an app has logged, and survived."""
        cause = explain_page(name, log)
        if cause is None or cause.kind in (NO_TABLE, NO_COLUMN):
            return cause
        source = self._latest_facts(name, placed) or Facts()
        facts = site_facts(placed, log, source, logins=self._logins(name))
        return explain_page(name, log, facts, placed.cwd)

    async def _missing_files(self, host: str, app: IApp, home: Page) -> list[str]:
        """Return a warning if the first page loads scripts or style sheets that the app lacks."""
        page = await self._ask_page(app, host, home.location) if home.location else home
        missing = [
            path
            for path in page.files(home.location or "/")
            if (await self._ask_page(app, host, path)).status == NOT_FOUND
        ]
        if not missing:
            return []
        return [
            f"its home page loads {', '.join(missing)}, which the app doesn't have (404). If the "
            "page is blank or has no styles, a front end wasn't built: see the app's README, and "
            "ood help projects"
        ]

    async def _home_page(self, name: str, app: IApp, placed: App) -> Page:
        began, settling = self._clock.seconds(), wait_seconds(SETTLING_SECONDS)
        while True:
            page = await self._ask_page(app, placed.main_host(name), "/")
            is_starting = page.status == UNAVAILABLE and not _has_health_check(placed)
            patience = READY_SECONDS_MAX if is_starting else settling
            if page.status < SERVER_ERROR or self._clock.seconds() >= began + patience:
                return page
            await deferLater(self._clock, wait_seconds(RETRY_SECONDS))

    def _raise_death(self, name: str, app: IApp) -> None:
        last = next(iter(app.deaths().deaths), None)
        reason = "died" if last is None else last.reason
        log = () if last is None else last.log
        message = f"{name}: its worker {reason} soon after it started"
        raise WorkerError(message, f"see: ood why {quote(name)}", log)

    async def _raise_page(self, name: str, placed: App, status: int) -> None:
        lines = await self._logs.tail(name, LINES_READ)
        message = f"{name} is running, but its home page fails: GET / returned {status}"
        log = tuple(line.text for line in lines if line.stream != "ood")
        hint, cause = f"see its log: ood log {quote(name)}", self.logged_cause(name, placed, log)
        if cause is not None:
            message, hint = f"{message}, because {cause.text}", cause.advice
        elif status == UNAVAILABLE:
            hint += (
                f"; if the 503 is intended, choose a page that works: ood config -a {quote(name)} "
                "-s healthPath /PATH"
            )
        raise WorkerError(message, hint, log[-LINES_SHOWN:])
