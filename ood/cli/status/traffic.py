"""``ood traffic``."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

import click

from ood.cli.connection import responses, routes
from ood.cli.console.output import Output
from ood.cli.console.text import format_milliseconds, format_time, local_time, pluralize
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.status.diagnoses import show_diagnosis
from ood.cli.status.logs import MOMENTS, parse_moment
from ood.common.clock import wall_time
from ood.model.monitoring.routes import PERIOD_SECONDS_MAX

ROUTES_SHOWN = 25
"""Routes that fit on a screen. Those with errors are always shown, and --json has them all."""
CLIENTS_SHOWN = 5
_NUMBERS = ("requests", "errors", "p50", "p95", "time")


@command("traffic", "ood traffic shop", "ood traffic shop --since yesterday")
@click.argument("app", type=APP)
@click.option("--since", metavar="T", default="1h", help=f"Start time (default: 1h): {MOMENTS}.")
async def traffic_command(session: CommandContext, app: str, since: str) -> None:
    """Show an app's requests by route, and its busiest clients and crawlers.

    Half of a route's requests were answered within P50, and 95% within P95. TIME is the share of
    all the time that clients waited. See: ood help diagnostics
    """
    now = wall_time().astimezone()
    seconds = round((now - local_time(parse_moment("--since", since, now))).total_seconds())
    if seconds < 0:
        raise click.BadParameter(f"{since!r} is in the future", param_hint="--since")
    query = {"seconds": min(seconds, PERIOD_SECONDS_MAX)}
    traffic = await session.client.ask(routes.get_routes(app).with_query(query))
    diagnoses = (await session.client.ask(routes.get_diagnostics(app)))["diagnoses"]
    floods = [diagnosis for diagnosis in diagnoses if diagnosis["kind"] == "flood"]
    if session.output.json:
        session.output.value({**traffic, "floods": floods})
        return
    for flood in floods:
        show_diagnosis(session.output, flood)
        session.output.say()
    _show(session.output, app, traffic)


def _show(output: Output, app: str, traffic: responses.RouteTraffic) -> None:
    requests, since = pluralize(traffic["requests"], "request"), format_time(traffic["since"])
    missing = f", {traffic['notFound']} of them for unknown paths" if traffic["notFound"] else ""
    output.sentence(f"{app} has had {requests} since {since}{missing}.")
    if traffic["silent"]:
        output.sentence(f"Requests to these servers are missing: {', '.join(traffic['silent'])}.")
    if not traffic["enabled"]:
        enable = f"ood config --app {quote(app)} -s diagnostics true"
        output.sentence("New requests aren't counted. To count them", enable)
    total = sum(route["seconds"] for route in traffic["routes"])
    if traffic["routes"]:
        _show_routes(output, traffic["routes"], total)
    for title, clients in (("client", traffic["clients"]), ("crawler", traffic["crawlers"])):
        rows = [
            (row["name"], str(row["requests"]), str(row["errors"]), _share(row["seconds"], total))
            for row in clients[:CLIENTS_SHOWN]
        ]
        if rows:
            output.say()
            output.table((title, "requests", "errors", "time"), rows, _NUMBERS)


def _show_routes(output: Output, stats: Sequence[responses.RouteStats], total: float) -> None:
    rows = [
        (
            row["route"],
            str(row["requests"]),
            str(row["errors"]),
            format_milliseconds(row["p50Ms"]),
            format_milliseconds(row["p95Ms"]),
            _share(row["seconds"], total),
        )
        for rank, row in enumerate(stats)
        if rank < ROUTES_SHOWN or row["errors"]
    ]
    output.say()
    output.table(("route", *_NUMBERS), rows, _NUMBERS)
    if len(rows) < len(stats):
        output.say(f"--json lists {pluralize(len(stats) - len(rows), 'more route')}.")


def _share(seconds: float, total: float) -> str:
    """Format a share of the routes' time. A client's may include unknown paths, and exceed it."""
    return f"{min(seconds / total, 1):.0%}" if total else ""
