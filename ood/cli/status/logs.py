"""``ood log``: shows and follows the apps' logs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from shlex import quote
from typing import Any

import click
from twisted.internet.defer import Deferred, FirstError, gatherResults

from ood.api.types import LOG_LINES_DEFAULT, LOG_LINES_MAX, LOG_STREAMS
from ood.cli.connection import responses, routes
from ood.cli.connection.concurrency import for_each
from ood.cli.console.output import Output
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.cli.status import log_filter as history
from ood.cli.status.log_filter import LogFilter
from ood.cli.status.tables import unreachable_hosts, unreachable_servers, warn_of_unreachable
from ood.common.clock import to_rfc3339, wall_time
from ood.errors import UnavailableError
from ood.model.status import ACCESS_STREAM
from ood.model.values.units import parse_duration_ms

MOMENTS = "10m, 2h, 3d, today, yesterday, 14:30, 2026-01-02 or 2026-01-02T03:04:05Z"
"""Accepted time formats, for help and error messages."""


_CLOCK = re.compile(r"(\d{1,2}):(\d{2})(?::(\d{2}))?")

FOLLOWED_LINES = 1000
"""Lines to request when following, to close the gap between the files and new lines."""

LOG_COLOURS = {"err": "red", "ood": "yellow"}


@dataclass(frozen=True)
class LogOptions:
    """The parsed options of ``ood log``.

    :ivar app: the app whose log is shown; None for all apps.
    :ivar lines: how many lines to show; None for all since ``--since``, or else a screenful.
    :ivar follow: whether to wait for new lines.
    :ivar conditions: the filter that lines must match.
    """

    app: str | None
    lines: int | None
    follow: bool
    conditions: LogFilter

    @property
    def count(self) -> int:
        """Number of last lines to show."""
        return LOG_LINES_DEFAULT if self.lines is None else self.lines


async def show_log(session: CommandContext, wanted: LogOptions) -> None:
    """Print the latest matching log lines, and keep printing new ones with ``--follow``."""
    if wanted.app:
        apps = [wanted.app]
        status = await session.client.ask(routes.get_app(wanted.app))  # check that the app exists
        is_cluster, unreachable = "machines" in status, unreachable_hosts(status)
    else:
        answer = await session.client.ask(routes.list_apps())
        apps = [app["name"] for app in answer["apps"]]
        is_cluster, unreachable = "machines" in answer, unreachable_servers(answer)
    if not wanted.follow:  # followers see this in the log itself
        warn_of_unreachable(session.output, unreachable, "lines")
    if not wanted.conditions.needs_search and wanted.follow:
        await _follow(session, wanted, apps, wanted.count, wanted.conditions)
        return
    begun = to_rfc3339(wall_time())
    if wanted.follow:  # the follower gets new lines
        until = min(begun, wanted.conditions.until or begun)
        wanted = replace(wanted, conditions=replace(wanted.conditions, until=until))
    files = not is_cluster and not session.is_remote
    shown = await _history(session, wanted, apps, files=files)
    if not shown and session.output.terminal and not session.output.json:
        session.output.remark(_nothing(wanted))
    if wanted.follow:
        session.output.flush()
        conditions = replace(wanted.conditions, since=max(begun, wanted.conditions.since), until="")
        await _follow(session, wanted, apps, FOLLOWED_LINES, conditions)


def _nothing(wanted: LogOptions) -> str:
    """Return the message for an empty result."""
    if wanted.conditions.stream == ACCESS_STREAM:
        quoted = f"-a {quote(wanted.app)} " if wanted.app else ""
        return f"No matching requests. To log requests: ood config {quoted}-s accessLog combined"
    return "No matching lines." if wanted.conditions.needs_search else "The log is empty."


async def _history(
    session: CommandContext, wanted: LogOptions, apps: list[str], *, files: bool
) -> int:
    """Show existing lines; return their number.

    :param files: whether this machine's files are complete.
    """
    conditions = wanted.conditions
    every = conditions.needs_search and conditions.since and wanted.lines is None
    entries: Iterable[tuple[str, responses.LogLine]]
    if every and files:
        entries = history.all_matching_lines(session.client.home, apps, conditions)
    else:
        count = LOG_LINES_MAX if every else wanted.count
        logs = await for_each(
            apps, lambda app: _newest(session, conditions, app, count, files=files)
        )
        found = [(app, line) for app, lines in zip(apps, logs, strict=True) for line in lines]
        entries = sorted(found, key=lambda entry: entry[1]["time"])[-count:] if count else ()
    shown = 0
    for app, line in entries:
        _show(session.output, app, line, wanted)
        shown += 1
    return shown


async def _newest(
    session: CommandContext, conditions: LogFilter, app: str, count: int, *, files: bool
) -> list[responses.LogLine]:
    """Return the last lines of an app from the API, or from its files if the API can't filter
    them.
    """
    if conditions.needs_search and files:
        return history.last_matching_lines(session.client.home, app, conditions, count)
    if conditions.needs_search and not count:
        return []
    request = routes.search_log(app) if conditions.needs_search else routes.read_log(app)
    answer = await session.client.ask(request.with_query(conditions.query(count)))
    return [line for line in answer["lines"] if conditions.matches(line)]


async def _follow(
    session: CommandContext, wanted: LogOptions, apps: list[str], lines: int, conditions: LogFilter
) -> None:
    """Show new lines of the apps, until the service ends."""
    query = LogFilter(stream=conditions.stream).query(lines)

    async def one(app: str) -> None:
        def arrived(line: responses.LogLine) -> None:
            if conditions.matches(line):
                _show(session.output, app, line, wanted)
                session.output.flush()

        await session.client.follow_log(app, query, arrived)

    try:
        await gatherResults([Deferred.fromCoroutine(one(app)) for app in apps], consumeErrors=True)
    except FirstError as failed:
        failed.subFailure.raiseException()
    if apps:
        raise UnavailableError("the log has ended: ood stopped, or this command was too slow")


def _show(output: Output, app: str, line: responses.LogLine, wanted: LogOptions) -> None:
    if output.json:
        output.value({"app": app, **line}, indent=None)
        return
    found = None if wanted.conditions.invert else wanted.conditions.pattern
    named = wanted.app is None
    if line["stream"] == ACCESS_STREAM:
        where = [*([app] if named else []), *([line["machine"]] if "machine" in line else [])]
        output.say_highlighted("".join(f"{one} " for one in where), line["text"], found)
        return
    who = f"{app} {origin_of(line)}" if named else origin_of(line)
    colour = LOG_COLOURS.get(line["stream"], "")
    output.say_highlighted(
        f"{line['time']} {who} {line['stream']:<3} ", line["text"], found, colour
    )


def origin_of(line: responses.LogLine) -> str:
    """Return the worker that wrote a log line, with its machine if there are several."""
    instance = "-" if line["instance"] < 0 else str(line["instance"])
    return f"{line['machine']} {instance}" if "machine" in line else instance


def parse_moment(option: str, text: str, now: datetime) -> str:
    """Convert a ``--since`` or ``--until`` value, such as ``2h``, to an RFC 3339 timestamp.

    :param option: the option's name, for the error message.
    :param now: the current time, in the default time zone.
    :raises click.BadParameter: the time is invalid.
    """

    try:
        return to_rfc3339(_moment(text.strip(), now))
    except (ValueError, OverflowError):
        reason = f"{text!r} is not a time; examples: {MOMENTS}"
        raise click.BadParameter(reason, param_hint=option) from None


def _moment(text: str, now: datetime) -> datetime:
    midnight = now.replace(hour=0, minute=0, second=0, microsecond=0)
    named = {"now": now, "today": midnight, "yesterday": midnight - timedelta(days=1)}
    if text.lower() in named:
        return named[text.lower()]
    with suppress(ValueError):
        if text[-1:].isalpha():
            return now - timedelta(milliseconds=parse_duration_ms(text.removesuffix(" ago")))
    clock = _CLOCK.fullmatch(text)
    if clock is not None:
        hour, minute, second = (int(part or 0) for part in clock.groups())
        return midnight.replace(hour=hour, minute=minute, second=second)
    found = datetime.fromisoformat(re.sub("[Zz]$", "+00:00", text))
    return found if found.tzinfo else found.replace(tzinfo=now.tzinfo)


def compile_pattern(text: str, *, ignore_case: bool) -> re.Pattern[str]:
    """Compile the regular expression given with ``--grep``.

    :raises click.BadParameter: the pattern is invalid.
    """
    try:
        return re.compile(text, re.IGNORECASE if ignore_case else 0)
    except (re.error, RecursionError, OverflowError) as error:
        reason = f"{text!r} is not a regular expression: {error}"
        raise click.BadParameter(reason, param_hint="--grep") from None


@command(
    "log",
    "ood log",
    "ood log example.com -f",
    "ood log api --err -n 200",
    "ood log --since 10m --grep 'timeout|refused' -i",
    "ood log api --since yesterday --until today --worker 1",
    "ood log example.com --access -f",
)
@click.argument("app", type=APP, required=False)
@click.option("-f", "--follow", is_flag=True, help="Keep showing new lines.")
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0, LOG_LINES_MAX),
    metavar="N",
    help=f"Number of lines (default: {LOG_LINES_DEFAULT}; with --since, all).",
)
@click.option("--since", metavar="T", help=f"Start time: {MOMENTS}.")
@click.option("--until", metavar="T", help="End time.")
@click.option("--grep", metavar="RE", help="Only lines that match this regular expression.")
@click.option("-i", "--ignore-case", is_flag=True, help="Ignore case in --grep.")
@click.option("-v", "--invert", is_flag=True, help="Only lines that don't match --grep.")
@click.option("--worker", type=click.IntRange(0), metavar="N", help="Only lines of this worker.")
@click.option(
    "--stream",
    type=click.Choice(LOG_STREAMS),
    help='Only this stream; "ood" has ood\'s own messages about the app.',
)
@click.option("--out", "stream", flag_value="out", help="Only the app's stdout.")
@click.option("--err", "stream", flag_value="err", help="Only the app's stderr.")
@click.option(
    "--access",
    "stream",
    flag_value="access",
    help="Show the access log (see the accessLog setting).",
)
def log_command(
    invocation: Invocation, /, app: str | None, follow: bool, lines: int | None, **options: Any
) -> None:
    """Show the latest log lines of one app, or of all apps in chronological order."""
    wanted = LogOptions(app, lines, follow, filter_from_options(options))
    invocation.run(lambda session: show_log(session, wanted))


def filter_from_options(options: Mapping[str, Any]) -> LogFilter:
    """Build a log filter from the options of ``ood log``.

    :raises click.UsageError: the options conflict.
    """
    now = wall_time().astimezone()
    since, until = (
        parse_moment(f"--{name}", options[name], now) if options[name] else ""
        for name in ("since", "until")
    )
    if until and since > until:
        raise click.UsageError("--since is later than --until")
    grep = options["grep"]
    if grep is None and (options["ignore_case"] or options["invert"]):
        raise click.UsageError("--ignore-case and --invert require --grep")
    pattern = None if grep is None else compile_pattern(grep, ignore_case=options["ignore_case"])
    stream, worker, invert = options["stream"], options["worker"], options["invert"]
    return LogFilter(since, until, stream, worker, pattern, invert)
