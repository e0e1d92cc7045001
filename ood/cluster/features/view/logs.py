"""An app's log on all machines: the last lines by time, then new lines as they arrive."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any
from urllib.parse import urlencode

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.api.responses import WebRequest, json_response
from ood.api.types import LOG_LINES_MAX, SEARCH_SECONDS_MAX, app_path
from ood.cluster.features.view.fanout import FanoutClient, StreamFollower
from ood.cluster.features.view.merge import Plain
from ood.common.background import Background
from ood.common.clock import to_rfc3339, wall_time
from ood.control.logs.search import LogSearch, parse_search
from ood.errors import OodError
from ood.interfaces import IController
from ood.model.status import LogLine

REREAD_LINES = 1000
"""Number of lines to re-read after reconnecting, to catch any that were missed."""

TAIL_LINES_MIN = 20
"""Minimum tail length for a follower, so that lines with equal timestamps can be told apart."""

OnLine = Callable[[Plain], None]


class _LineDeduplicator:
    """Recognizes new lines when a log is read again from further back.

    :param lines: the last lines shown; None if unknown, in which case all further lines are new.
    """

    def __init__(self, lines: list[Plain] | None) -> None:
        known = lines or []
        begun = to_rfc3339(wall_time()) if lines is None else ""
        self._time = known[-1]["time"] if known else begun
        self._shown_at_time = Counter(
            _identity(line) for line in known if line["time"] == self._time
        )
        self._left = Counter[tuple[Any, ...]]()
        self._rereading = False

    def begins(self) -> None:
        """Prepare for the log to be read again."""
        self._left = Counter(self._shown_at_time)
        self._rereading = bool(self._time)

    def is_new(self, line: Plain) -> bool:
        """Whether a line hasn't been shown yet; marks it as shown."""
        if self._rereading and self._was_shown(line):
            return False
        if line["time"] != self._time:
            self._time = line["time"]
            self._shown_at_time.clear()
        self._shown_at_time[_identity(line)] += 1
        return True

    def _was_shown(self, line: Plain) -> bool:
        identity = _identity(line)
        if self._left[identity] > 0:
            self._left[identity] -= 1
            # Anything after the last shown line is new, even if the machine's clock was set back.
            self._rereading = self._left.total() > 0
            return True
        self._rereading = line["time"] <= self._time
        return bool(line["time"] < self._time)


def _identity(line: Plain) -> tuple[Any, ...]:
    return line["time"], line["instance"], line["stream"], line["text"]


class ClusterLogs:
    """Reads and follows an app's log across all machines.

    :param controller: provides this machine's logs.
    """

    def __init__(self, controller: IController, others: FanoutClient, clock: IReactorTime) -> None:
        self._controller = controller
        self._others = others
        self._clock = clock

    async def tail(self, app: str, lines: int, stream: str | None) -> list[Plain]:
        """Return the last lines of all machines, by time."""
        return last_lines(await self._tails(app, lines, stream), lines)

    async def _tails(self, app: str, lines: int, stream: str | None) -> dict[str, list[Plain]]:
        here = self._controller.tail(app, lines, stream)
        answers = await self._others.ask(_path(app, lines, stream))
        tails = {name: answer["lines"] for name, answer in answers.items()}
        return {self._others.me: [msgspec.to_builtins(line) for line in await here], **tails}

    async def follow(
        self,
        app: str,
        lines: int,
        stream: str | None,
        first: Callable[[list[Plain]], None],
        on_line: OnLine,
    ) -> Callable[[], None]:
        """Call ``first`` with the last lines, then ``on_line`` with each new one.

        Returns a function that stops following.
        """
        early: deque[LogLine] = deque(maxlen=LOG_LINES_MAX)
        take: Callable[[LogLine], None] = early.append
        me = self._others.me

        def emit(line: LogLine) -> None:
            on_line({**msgspec.to_builtins(line), "machine": me})

        def arrived(line: LogLine) -> None:
            if stream is None or line.stream == stream:
                take(line)

        end_here = self._controller.follow(app, arrived, stream)
        try:
            tails = await self._tails(app, max(lines, TAIL_LINES_MIN), stream)
        except BaseException:
            end_here()
            raise
        first(last_lines(tails, lines))
        take = emit
        for line in early:
            emit(line)
        background = Background()
        for name in self._others.names():
            following = self._follower(app, stream, name, tails.get(name), on_line)
            background.run(f"the log of {app} on {name}", following.run())

        def end() -> None:
            end_here()
            _ = background.stop()

        return end

    def _follower(
        self, app: str, stream: str | None, name: str, tail: list[Plain] | None, on_line: OnLine
    ) -> StreamFollower:
        seen = _LineDeduplicator(tail)

        def line(text: bytes) -> None:
            plain = msgspec.json.decode(text)  # noqa: TID251 - another ood's answer
            if seen.is_new(plain):
                on_line({**plain, "machine": name})

        path = f"{_path(app, REREAD_LINES, stream)}&follow=true"
        return StreamFollower(
            self._others,
            self._clock,
            name,
            path,
            line,
            begins=seen.begins,
            gone=partial(on_line, _missing(name)),
        )


def _missing(name: str) -> Plain:
    """Return a log line reporting that a machine doesn't respond."""
    line = LogLine(
        time=to_rfc3339(wall_time()),
        instance=-1,
        stream="ood",
        text=f"{name} doesn't respond: its log lines are missing until it does",
    )
    return {**msgspec.to_builtins(line), "machine": name}


def _path(app: str, lines: int, stream: str | None) -> str:
    query = {"lines": str(lines), **({"stream": stream} if stream else {})}
    return f"{app_path(app, 'log')}?{urlencode(query)}"


def last_lines(tails: Mapping[str, list[Plain]], lines: int) -> list[Plain]:
    """Merge the machines' log tails by time; return the last ``lines``, each with its machine."""
    return _by_time(tails)[-lines:] if lines else []


def _by_time(tails: Mapping[str, list[Plain]]) -> list[Plain]:
    every = [{**line, "machine": name} for name, tail in tails.items() for line in tail]
    return sorted(every, key=lambda line: str(line["time"]))


class ClusterLogSearch:
    """Searches the log files of all machines, each in a separate process.

    :param search: searches this machine's log files.
    """

    def __init__(self, search: LogSearch, others: FanoutClient) -> None:
        self._search = search
        self._others = others
        self.here = search.search_locally

    async def everywhere(self, request: WebRequest, app: str) -> bytes:
        """Answer with the last lines of all machines, by time."""
        wanted = parse_search(request)
        _, _, query = request.uri.decode().partition("?")
        path = f"{app_path(app, 'log', 'search')}?{query}"
        others = Deferred.fromCoroutine(self._elsewhere(path))
        try:
            tails = {self._others.me: await self._search.search(app, wanted)}
        except OodError:
            _ = others.addErrback(lambda _: None)
            others.cancel()
            raise
        tails.update(await others)
        count = wanted.lines
        lines = _by_time(tails)[:count] if wanted.first else last_lines(tails, count)
        return json_response(request, 200, {"lines": lines})

    async def _elsewhere(self, path: str) -> dict[str, Any]:
        """Search the other machines, skipping unresponsive ones because the timeout is long."""
        names = await self._others.ask("/health")
        found = await self._others.ask(path, names, SEARCH_SECONDS_MAX + 1)
        return {name: one["lines"] for name, one in found.items()}
