"""Monitoring operations: status, deaths, statistics, logs and events.

In a cluster, a subclass answers for all machines.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from ood.api.access.view import RestrictedView, view_of
from ood.api.browser import caller_of
from ood.api.eventstream import EventFilter, EventStreams
from ood.api.jsonschema import TEXT
from ood.api.operation import OperationGroup, Role, RunsOn, Scope, operation, require_subsystem
from ood.api.requests import ANY_TEXT, FLAG, WRONG, QueryParameter, one_of, read_query, whole_number
from ood.api.responses import WebRequest
from ood.api.streams import ResponseStream
from ood.api.types import (
    EVENT_STREAM_TYPE,
    EVENTS_LAST_MAX,
    EVENTS_SECONDS_MAX,
    KEY_QUERY,
    LOG_LINES_DEFAULT,
    LOG_LINES_MAX,
    LOG_STREAMS,
    SEARCH_SECONDS_MAX,
    STATUS_EVENT,
)
from ood.common.background import collect_in_slices
from ood.common.clock import to_rfc3339, wall_time
from ood.errors import UnavailableError
from ood.events.action_log import ActionLog
from ood.events.bus import KINDS
from ood.interfaces import IController, IStatsHistory
from ood.model.monitoring.actions import FAILED, Action
from ood.model.monitoring.routes import PERIOD_SECONDS_DEFAULT, PERIOD_SECONDS_MAX, RouteTraffic
from ood.model.monitoring.traffic import AppTraffic
from ood.model.status import HOURS_MAX, LogLine
from ood.model.values.kinds import ValueType

FOLLOWERS_MAX = 128
"""Maximum number of followed logs: each keeps a connection and a backlog in memory."""


HOURS_DEFAULT = 24

_LINES = QueryParameter(
    "lines",
    whole_number(0, LOG_LINES_MAX),
    f"Number of last lines; {LOG_LINES_DEFAULT} if absent.",
    LOG_LINES_DEFAULT,
)
_STREAM = QueryParameter("stream", one_of(*LOG_STREAMS), "Only lines of this stream.")
LOG_QUERY = (
    _LINES,
    _STREAM,
    QueryParameter(
        "follow", FLAG, "Keep the response open and send new lines, one JSON object a line."
    ),
)

SEARCH_QUERY = (
    _LINES,
    _STREAM,
    QueryParameter("first", FLAG, "The first matching lines instead of the last."),
    QueryParameter("since", ANY_TEXT, "Only lines since this time, RFC 3339 in UTC."),
    QueryParameter("until", ANY_TEXT, "Only lines before this time."),
    QueryParameter(
        "worker",
        ValueType(int, "", {"type": "integer"}),
        "Only lines of the workers with this number.",
    ),
    QueryParameter(
        "grep", ANY_TEXT, "Only lines that match this regular expression, as in Python."
    ),
    QueryParameter("ignoreCase", FLAG, "Whether the expression ignores case."),
    QueryParameter("invert", FLAG, "Only lines that don't match it."),
    QueryParameter(
        "seconds",
        whole_number(1, SEARCH_SECONDS_MAX),
        f"How long the search may take; {SEARCH_SECONDS_MAX} if absent.",
    ),
)

HISTORY_QUERY = (
    QueryParameter(
        "hours",
        whole_number(1, HOURS_MAX),
        f"Number of past hours; {HOURS_DEFAULT} by default.",
        HOURS_DEFAULT,
    ),
)

ROUTES_QUERY = (
    QueryParameter(
        "seconds",
        whole_number(0, PERIOD_SECONDS_MAX),
        f"Number of past seconds; {PERIOD_SECONDS_DEFAULT} by default.",
        PERIOD_SECONDS_DEFAULT,
    ),
)

ACTIONS_DEFAULT, ACTIONS_MAX = 100, 2000
"""Lines of the history in one response: at most about 1 MB."""
ACTIONS_QUERY = (
    QueryParameter(
        "limit",
        whole_number(1, ACTIONS_MAX),
        f"Number of lines; {ACTIONS_DEFAULT} by default.",
        ACTIONS_DEFAULT,
    ),
    QueryParameter("app", ANY_TEXT, "Only lines about this app, which may have been deleted.", ""),
    QueryParameter("search", ANY_TEXT, "Only lines that contain this text, in any case.", ""),
    QueryParameter("kind", ANY_TEXT, "Only lines of this kind, such as rollback_app.", ""),
)

_KINDS = (*KINDS, STATUS_EVENT)


def _kinds(text: str) -> frozenset[str]:
    kinds = frozenset(filter(None, text.split(",")))
    if not kinds or not kinds.issubset(_KINDS):
        raise ValueError(WRONG)
    return kinds


_SOME_KINDS = ValueType(
    _kinds,
    f"some of {', '.join(sorted(_KINDS))}",
    {**TEXT, "pattern": "^({0})(,({0}))*$".format("|".join(_KINDS))},
)
EVENTS_QUERY = (
    QueryParameter(
        "kinds",
        _SOME_KINDS,
        f"Only these kinds, separated by commas: {', '.join(_KINDS)}.",
        frozenset(),
    ),
    QueryParameter("app", ANY_TEXT, "Only events about this app."),
    QueryParameter(
        "last",
        whole_number(0, EVENTS_LAST_MAX),
        "Number of past events to start with; 0 by default.",
        0,
    ),
    QueryParameter(
        "seconds",
        whole_number(0, EVENTS_SECONDS_MAX),
        "End the response after this number of seconds; endless by default.",
    ),
    QueryParameter(KEY_QUERY, ANY_TEXT, "The key of the web interface's session."),
)


SearchLog = Callable[[WebRequest, str], Awaitable[bytes]]
"""Responds to a request with matching lines of an app's log."""


def requested_hours(request: WebRequest) -> int:
    """Return the ``hours`` query parameter of a request for an app's statistics."""
    return int(read_query(request, HISTORY_QUERY)["hours"])


class MonitoringHandlers(OperationGroup):
    """API handlers for apps' status, crashes, statistics, logs and events."""

    def __init__(
        self,
        controller: IController,
        streams: EventStreams,
        *,
        clock: IReactorTime,
        history: IStatsHistory | None = None,
        search: SearchLog | None = None,
        actions: ActionLog | None = None,
    ) -> None:
        super().__init__()
        self._controller = controller
        self._streams = streams
        self._clock = clock
        self._local_history = history
        self._search = search
        self._actions = actions

    def stop(self) -> None:
        self._streams.stop()
        super().stop()

    @operation("GET /apps", "AppList", role=Role.VIEWER, scope=Scope.CALLER, place=RunsOn.ALL)
    async def list_apps(self, _request: WebRequest) -> object:
        """State of all apps."""
        return {"apps": await collect_in_slices(self._clock, self._controller.statuses())}

    @operation("GET /apps/{app}", "AppStatus", role=Role.VIEWER, scope=Scope.APP, place=RunsOn.ALL)
    async def get_app(self, _request: WebRequest, app: str) -> object:
        """Live state of an app."""
        return self._controller.status(app)[0]

    @operation(
        "GET /apps/{app}/deaths", "DeathList", role=Role.VIEWER, scope=Scope.APP, place=RunsOn.ALL
    )
    async def list_deaths(self, _request: WebRequest, app: str) -> object:
        """The latest crashes of an app's workers, newest first, with their causes."""
        return await self._controller.diagnose(app)

    @operation(
        "GET /apps/{app}/history",
        "StatsHistory",
        role=Role.VIEWER,
        query=HISTORY_QUERY,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def get_history(self, request: WebRequest, app: str) -> object:
        """Statistics of an app over hours and days: requests, errors, latency, memory."""
        hours = requested_hours(request)
        self._controller.status(app)  # raises if there is no such app
        return await require_subsystem(self._local_history, "keeps no history").history(app, hours)

    @operation(
        "GET /traffic",
        "SiteTrafficList",
        role=Role.VIEWER,
        costly=True,
        errors=(503,),
        scope=Scope.CALLER,
        place=RunsOn.ALL,
    )
    async def list_traffic(self, _request: WebRequest) -> object:
        """Requests and errors of all apps, today and in the last seven days."""
        return {"apps": await self.traffic(None)}

    @operation(
        "GET /apps/{app}/traffic",
        "AppTraffic",
        role=Role.VIEWER,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def get_traffic(self, _request: WebRequest, app: str) -> object:
        """Requests and errors of an app, today and in the last seven days, and the paths that fail
        most.
        """
        self._controller.status(app)  # raises if there is no such app
        return (await self.traffic(app))[0]

    async def traffic(self, app: str | None) -> list[AppTraffic]:
        return await require_subsystem(self._local_history, "keeps no history").traffic(app)

    @operation(
        "GET /apps/{app}/routes",
        "RouteTraffic",
        role=Role.VIEWER,
        query=ROUTES_QUERY,
        costly=True,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def get_routes(self, request: WebRequest, app: str) -> object:
        """An app's requests, errors and durations by route; its busiest clients and crawlers."""
        seconds = read_query(request, ROUTES_QUERY)["seconds"]
        self._controller.status(app)  # raises if there is no such app
        traffic = await self.route_traffic(app, seconds)
        return replace(traffic, clients=()) if caller_of(request).read_only else traffic

    async def route_traffic(self, app: str, seconds: int) -> RouteTraffic:
        return await require_subsystem(self._local_history, "keeps no history").routes(app, seconds)

    @operation(
        "GET /actions",
        "ActionList",
        role=Role.VIEWER,
        query=ACTIONS_QUERY,
        errors=(503,),
        scope=Scope.CALLER,
        place=RunsOn.ALL,
    )
    async def list_actions(self, request: WebRequest) -> object:
        """The history: what was done and by whom, newest first."""
        query, view = read_query(request, ACTIONS_QUERY), view_of(request)
        if not isinstance(view, RestrictedView):
            return {"actions": await self.actions(query)}
        found: set[Action] = set()
        for app in [query["app"]] if query["app"] else view.apps:
            since = await self._last_deletion(app)
            lines = await self.actions({**query, "app": app})
            found.update(action for action in lines if action.id > since)
        # A search could spell out the names of the other apps in a line.
        own = (action for action in found if view.apps.issuperset(action.apps))
        return {"actions": sorted(own, key=lambda action: -action.id)[: query["limit"]]}

    async def _last_deletion(self, app: str) -> int:
        """Return the id of the line that ends the history of an earlier app with this name."""
        lines = await self.actions({"app": app, "search": f"Delete {app}", "limit": ACTIONS_MAX})
        done = (line for line in lines if line.kind == "delete_app" and line.outcome != FAILED)
        return max((line.id for line in done), default=-1)

    async def actions(self, query: Mapping[str, Any]) -> list[Action]:
        return await require_subsystem(self._actions, "keeps no history").newest(**query)

    @operation(
        "GET /apps/{app}/log/search",
        "Log",
        role=Role.VIEWER,
        query=SEARCH_QUERY,
        costly=True,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def search_log(self, request: WebRequest, app: str) -> object:
        """The last matching lines of an app's log files, in a cluster on all servers."""
        if self._search is None:
            self._controller.status(app)
        return await require_subsystem(self._search, "doesn't support log search")(request, app)

    @operation(
        "GET /apps/{app}/log",
        "Log",
        role=Role.VIEWER,
        query=LOG_QUERY,
        costly=True,
        errors=(503,),
        scope=Scope.APP,
        place=RunsOn.ALL,
    )
    async def read_log(self, request: WebRequest, app: str) -> object:
        """An app's last log lines; with follow, also new ones."""
        lines, stream, follow = read_query(request, LOG_QUERY).values()
        if not follow or request.method == b"HEAD":
            return {"lines": await self.tail(app, lines, stream)}
        if self._stopping or len(self._open_streams) >= FOLLOWERS_MAX:
            raise UnavailableError(
                f"{len(self._open_streams)} logs are already being followed",
                "close one of them first",
            )
        follower = ResponseStream(request, placeholder=_missed)
        with self._open(follower):
            await self.show_log(app, lines, stream, follower)
        return b""

    async def tail(self, app: str, lines: int, stream: str | None) -> Sequence[object]:
        """Return the last lines of an app's log."""
        return await self._controller.tail(app, lines, stream)

    async def show_log(
        self, app: str, lines: int, stream: str | None, follower: ResponseStream
    ) -> None:
        """Send the last lines of an app's log, and new ones until the client disconnects."""
        early: deque[LogLine] = deque(maxlen=LOG_LINES_MAX)
        take = early.append

        def arrived(line: LogLine) -> None:
            if stream is None or line.stream == stream:
                take(line)

        end = self._controller.follow(app, arrived, stream)
        try:
            last = await self._controller.tail(app, lines, stream)
            take = follower.send
            follower.start([*last, *early])
            await follower.done
        finally:
            end()

    @operation(
        "GET /events",
        "EventStream",
        role=Role.VIEWER,
        media=EVENT_STREAM_TYPE,
        query=EVENTS_QUERY,
        errors=(404, 503),
        scope=Scope.CALLER,
        place=RunsOn.ALL,
    )
    async def watch_events(self, request: WebRequest) -> bytes:
        """Events and the state of all apps, as server-sent events: first the complete state, then
        its changes each second. Last-Event-ID resumes the stream; after the event reset, read
        everything again.
        """
        query = read_query(request, EVENTS_QUERY)
        wanted = EventFilter(
            query["kinds"], query["app"], query["last"], query["seconds"], view_of(request)
        )
        if request.method == b"HEAD":
            request.setHeader("Content-Type", EVENT_STREAM_TYPE)
        else:
            await self._streams.serve(request, wanted)
        return b""


def _missed(count: int) -> LogLine:
    """Return a placeholder for the lines that a slow client missed."""
    text = f"{count} lines were skipped because the client was too slow; they are in the log file"
    return LogLine(time=to_rfc3339(wall_time()), instance=-1, stream="ood", text=text)
