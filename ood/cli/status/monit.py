"""``ood monit``: all workers, and the log of one app, on one screen."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field

from rich.console import Group, RenderableType
from rich.rule import Rule
from rich.table import Table
from rich.text import Text
from twisted.internet.defer import Deferred

from ood.api.types import LOG_STREAMS
from ood.cli.connection import responses, routes
from ood.cli.console.terminal import NAME, STATE_COLOURS, fit_columns
from ood.cli.console.text import binary_size, escape_controls, local_time, pluralize, shorten_middle
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.status.describe import worker_lines
from ood.cli.status.live import LiveApps
from ood.cli.status.log_filter import LogFilter
from ood.cli.status.logs import LOG_COLOURS, origin_of
from ood.cli.status.problems import Findings
from ood.cli.status.screen import NoTerminalError, Screen
from ood.cli.status.tables import NUMBERS, ClusterState, machine_problems, worker_cells
from ood.errors import OodError, Remedy

COLUMNS = (
    "name",
    "server",
    "instance",
    "pid",
    "state",
    "cpu",
    "memory",
    "requests/s",
    "errors/s",
    "p95",
    "lag",
    "uptime",
    "restarts",
)
"""Columns, the most useful for troubleshooting first."""
OPTIONAL_COLUMNS = (
    *("restarts", "errors/s", "instance", "p95", "pid", "uptime", "lag", "memory"),
    *("requests/s", "cpu"),
)
"""Columns to drop on a narrow terminal, in this order."""
GAP = 2
"""Characters between two columns."""
STREAMS = (None, *LOG_STREAMS)
"""Streams of the log pane; None means all."""
LOG_HEIGHT_DIVISOR = 3
"""The log pane gets the screen height divided by this."""
OTHER_LINES = 4
"""Fixed lines: the title, the table header, the rule above the log, and the key help."""
MARK = "▸ "
"""Marks the selected app, for terminals without colours."""
HELP = "↑ ↓ app    ← → log stream    q quit"


@dataclass
class MonitView:
    """The state and rendering of the ``ood monit`` screen, without I/O.

    :ivar apps: the statuses of all apps, sorted by name.
    :ivar warning: why the statuses may be outdated; normally empty.
    :ivar cluster: the cluster's members and quorum.
    :ivar selected: name of the app whose log is shown.
    :ivar stream: the log stream that is shown; None for all.
    :ivar log: the selected app's latest log lines.
    """

    apps: list[responses.AppStatus] = field(default_factory=list)
    warning: str = ""
    cluster: ClusterState = field(default_factory=ClusterState)
    findings: Findings = field(default_factory=Findings)
    selected: str = ""
    stream: str | None = None
    log: list[responses.LogLine] = field(default_factory=list)

    def update(
        self, apps: list[responses.AppStatus], warning: str, cluster: ClusterState | None = None
    ) -> None:
        """Update the state; a removed app is deselected."""
        self.apps, self.warning, self.cluster = apps, warning, cluster or {}
        names = [app["name"] for app in apps]
        if self.selected not in names:
            self.selected, self.log = (names[0] if names else ""), []

    def press(self, key: str) -> None:
        if key in {"up", "down"}:
            names = [app["name"] for app in self.apps]
            if names:
                index = names.index(self.selected) + (1 if key == "down" else -1)
                self.selected = names[min(max(index, 0), len(names) - 1)]
                self.log = []
        if key in {"left", "right"}:
            index = STREAMS.index(self.stream) + (1 if key == "right" else -1)
            self.stream = STREAMS[index % len(STREAMS)]
            self.log = []

    def draw(self, width: int, height: int) -> RenderableType:
        log_height = max(height // LOG_HEIGHT_DIVISOR, 3)
        texts = self._warnings()[: max(height // 6, 1)]
        rows = self._rows()
        room = max(height - log_height - len(texts) - OTHER_LINES, 1)
        log_height = height - min(room, len(rows)) - len(texts) - OTHER_LINES
        title = (
            f"log of {self.selected}: {self.stream or 'all streams'}" if self.selected else "log"
        )
        return Group(
            self._head(),
            self._table(rows, width, room),
            *(Text(text, style="yellow", no_wrap=True, overflow="ellipsis") for text in texts),
            Rule(Text(escape_controls(title)), align="left", style="dim"),
            *self._log_lines(log_height),
            Text(HELP, style="dim", no_wrap=True),
        )

    def _head(self) -> Text:
        workers = [worker for app in self.apps for worker in app["workers"]]
        healthy = sum(
            not (self.findings.affects(app["name"]) or self.findings.fails_unlisted(app))
            for app in self.apps
        )
        cpu = sum(worker["cpuPercent"] for worker in workers)
        rate = sum(worker["requestsPerSecond"] for worker in workers)
        memory = binary_size(sum(worker["memoryBytes"] for worker in workers))
        words = (
            f"{healthy} of {pluralize(len(self.apps), 'app')} OK",
            pluralize(len(workers), "worker"),
            f"cpu {cpu:.0f}%",
            f"memory {memory}",
            f"{rate:.0f} requests/s",
        )
        style = "bold" if healthy == len(self.apps) else "bold yellow"
        return Text("   ".join(words), style=style, no_wrap=True, overflow="ellipsis")

    def _warnings(self) -> list[str]:
        texts = [self.warning] if self.warning else []
        texts += machine_problems(self.cluster)
        chosen = [app for app in self.apps if app["name"] == self.selected]
        texts += self.findings.about([self.selected]).lines(chosen)
        texts += (f"{self.selected}: {line}" for app in chosen for line in worker_lines(app))
        return [escape_controls(text) for text in texts]

    def _rows(self) -> list[tuple[str, dict[str, str]]]:
        """Return the rows, each with its app."""
        rows = []
        for app in self.apps:
            name = app["name"]
            shown = (MARK if name == self.selected else " " * len(MARK)) + name
            if not app["workers"]:
                rows.append((name, {"name": shown, "state": app["state"]}))
            for number, worker in enumerate(app["workers"]):
                rows.append((name, {"name": "" if number else shown, **worker_cells(worker)}))
        return rows

    def _table(self, rows: list[tuple[str, dict[str, str]]], width: int, room: int) -> Table:
        first = next((at for at, row in enumerate(rows) if row[0] == self.selected), 0)
        start = min(max(first - room // 3, 0), max(len(rows) - room, 0))
        columns, name_width = _fitting(rows, width)
        table = Table(box=None, pad_edge=False, expand=True, header_style="bold reverse")
        for column in columns:
            table.add_column(column, justify="right" if column in NUMBERS else "left", no_wrap=True)
        for name, row in rows[start : start + room]:
            row[NAME] = shorten_middle(row[NAME], name_width)
            shown = (_cell(column, row.get(column, "")) for column in columns)
            table.add_row(*shown, style="bold" if name == self.selected else "")
        return table

    def _log_lines(self, room: int) -> list[Text]:
        lines = [
            Text(
                escape_controls(
                    f"{local_time(line['time']):%H:%M:%S} {origin_of(line)} {line['text']}"
                ),
                style=LOG_COLOURS.get(line["stream"], ""),
                no_wrap=True,
                overflow="ellipsis",
            )
            for line in self.log[-room:]
        ]
        return lines + [Text("")] * (room - len(lines))


def _fitting(rows: list[tuple[str, dict[str, str]]], width: int) -> tuple[list[str], int]:
    """Return the non-empty columns that fit, and the width of the name."""
    widths = {
        column: max([len(row.get(column, "")) for _, row in rows], default=0) for column in COLUMNS
    }
    texts = {column: max(len(column), most) for column, most in widths.items() if most}
    return fit_columns(texts or {NAME: len(NAME)}, OPTIONAL_COLUMNS, width, GAP)


def _cell(column: str, text: str) -> Text:
    return Text(
        escape_controls(text), style=STATE_COLOURS.get(text, "") if column == "state" else ""
    )


class _Monit:
    """Connects the view to the screen, the apps' state and the log."""

    def __init__(self, session: CommandContext) -> None:
        self._client = session.client
        self._requesting = False
        self.view = MonitView()
        self.apps = LiveApps(session, (), self._changed)
        self.screen = Screen(
            session.output, self.apps.clock, self.view.draw, self._pressed, self._every_second
        )

    def _changed(self) -> None:
        self.view.findings = self.apps.findings
        self.view.update(self.apps.statuses(), self.apps.warning, self.apps.cluster)
        self.screen.refresh()

    def _pressed(self, key: str) -> None:
        self.view.press(key)
        self._request_log()

    def _every_second(self) -> None:
        self.view.update(self.apps.statuses(), self.apps.warning, self.apps.cluster)
        self._request_log()

    def _request_log(self) -> None:
        """Request the log, unless a request is pending."""
        if not self._requesting and self.view.selected:
            self._requesting = True
            _ = Deferred.fromCoroutine(self._read_log())

    async def _read_log(self) -> None:
        name, stream = self.view.selected, self.view.stream
        query = LogFilter(stream=stream).query(100)
        answer: responses.Log = {"lines": self.view.log}
        with suppress(OodError):  # requesting the state reports the error
            answer = await self._client.ask(routes.read_log(name).with_query(query))
        self._requesting = False
        if (name, stream) == (self.view.selected, self.view.stream):
            self.view.log = answer["lines"]
            self.screen.refresh()
        else:
            self._request_log()


@command("monit", "ood monit")
async def monit_command(session: CommandContext) -> None:
    """Show all workers and the log of the selected app, live.

    Up and down select the app, left and right its log stream; q quits.
    """
    if not session.output.terminal:
        raise NoTerminalError(
            "monit needs a terminal", Remedy("in scripts use", "ood status --watch --json")
        )
    shown = _Monit(session)
    await shown.screen.show(shown.apps)
