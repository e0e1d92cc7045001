"""Tables of apps and workers in PM2's style, and of apps by machine in a cluster."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from shutil import get_terminal_size
from typing import TypedDict

from ood.cli.connection import responses
from ood.cli.console.output import Output
from ood.cli.console.text import binary_size, format_duration, format_milliseconds
from ood.cli.status.describe import DURATIONS, UNKNOWN, machine_summary, state_lines
from ood.cli.status.problems import is_reported
from ood.model.monitoring.conditions import DOWN

COLUMNS = (
    "name",
    "version",
    "instance",
    "pid",
    "state",
    "uptime",
    "restarts",
    "cpu",
    "memory",
    "user",
    "requests/s",
)
"""Columns of ``ood status``."""
WORKER_COLUMNS = (
    "server",
    "instance",
    "pid",
    "state",
    "uptime",
    "restarts",
    "cpu",
    "memory",
    "requests/s",
    "errors/s",
    "p50",
    "p95",
    "p99",
    "lag",
    "requests",
    "via",
)
"""Columns of ``ood status APP``."""
UPSTREAM_COLUMNS = ("upstream", "state", "weight", "in flight", "requests", "failures")
"""Columns of ``ood status APP`` for an app of type proxy."""
NUMBERS = {*WORKER_COLUMNS, *UPSTREAM_COLUMNS} - {"server", "state", "via", "upstream"}
"""Right-aligned columns."""
VIA_LABELS = {"guard": "preload"}
"""Display names for the API's values of ``via``."""


class ClusterState(TypedDict, total=False):
    """A cluster's members, and whether it has quorum; empty on a standalone server."""

    machines: list[responses.ClusterMachine]
    majority: bool


def app_rows(app: responses.AppStatus, *, repeat: bool) -> Iterable[list[str]]:
    """Yield an app's rows for ``ood status``: one per worker or upstream, or else just one.

    :param repeat: repeat the app's name in each row, for programs.
    """
    common = {"name": app["name"], "version": app["version"], "user": app["user"]}
    for number, upstream in enumerate(app["upstreams"]):
        name = "" if number and not repeat else app["name"]
        there = {"name": name, "instance": upstream["address"], "state": upstream["state"]}
        yield [there.get(column, "") for column in COLUMNS]
    if not app["workers"] and not app["upstreams"]:
        yield [{**common, "state": app["state"]}.get(column, "") for column in COLUMNS]
    for number, worker in enumerate(app["workers"]):
        row = {**common, **worker_cells(worker)}
        if number and not repeat:
            row.update(name="", version="")
        yield [row[column] for column in COLUMNS]


def worker_rows(app: responses.AppStatus) -> tuple[list[str], list[list[str]]]:
    """Return the headers and rows of an app's table of workers, without empty columns."""
    all_cells = [worker_cells(worker) for worker in app["workers"]]
    columns = [name for name in WORKER_COLUMNS if any(one[name] for one in all_cells)]
    return columns, [[one[name] for name in columns] for one in all_cells]


def worker_cells(worker: responses.WorkerStatus) -> dict[str, str]:
    """Format a worker's status as table cells, keyed by column name."""
    return {
        "server": worker.get("machine", ""),
        "instance": str(worker["instance"]),
        "pid": str(worker["pid"] or ""),
        "state": worker["state"],
        "uptime": format_duration(worker["uptimeMs"]),
        "restarts": str(worker["restarts"]),
        "cpu": f"{worker['cpuPercent']:.1f}%",
        "memory": binary_size(worker["memoryBytes"]),
        "requests/s": f"{worker['requestsPerSecond']:.1f}",
        "errors/s": f"{worker['errorsPerSecond']:.1f}",
        **{name: format_milliseconds(worker.get(key)) for name, key in DURATIONS.items()},
        "requests": str(worker["requests"]),
        "via": VIA_LABELS.get(worker["via"], worker["via"]),
    }


def upstream_rows(app: responses.AppStatus) -> list[list[str]]:
    """Return a row for each server of an app of type proxy."""
    rows = []
    for one in app["upstreams"]:
        weight = "backup" if one["backup"] else str(one["weight"])
        counts = map(str, (one["busy"], one["requests"], one["failures"]))
        rows.append([one["address"], one["state"], weight, *counts])
    return rows


SUMS = ("cpu", "memory", "requests/s")
"""Columns with sums over all machines."""
MACHINES_WIDTH_DIVISOR = 2
"""The machines' columns take at most half of a terminal; otherwise one column has their sum."""
NO_QUORUM = "The cluster has no quorum"
GAP = 3
"""Characters between two columns."""


def show_cluster_table(
    output: Output, answer: responses.AppList, problems: Sequence[responses.Problem] = ()
) -> None:
    """Print a cluster's status table of apps by machine, with any warnings."""
    for text in machine_problems(answer):
        if not is_reported(NO_QUORUM if text.startswith(NO_QUORUM) else text, problems):
            output.sentence(text)
    width = get_terminal_size().columns if output.terminal else None
    headers, rows, right_aligned = cluster_table(answer["apps"], answer["machines"], width)
    output.table(headers, rows, right_aligned)
    for text in state_lines(answer["apps"]):
        output.sentence(text)


def machine_problems(cluster: ClusterState) -> Iterable[str]:
    """Yield messages about unreachable or unhealthy cluster members, and about lost quorum."""
    for one in cluster.get("machines", ()):
        if not one["answers"]:
            what = " (witness)" if one["witness"] else ""
            yield f"{one['name']}{what} doesn't respond ({one['address']})"
        for text in one.get("troubles", ()):
            yield f"{one['name']}: {text}"
    if not cluster.get("majority", True):
        yield f"{NO_QUORUM}: jobs wait, and changes are refused."


def unreachable_hosts(app: responses.AppStatus) -> list[str]:
    """Return the servers that should run an app, but don't respond."""
    return [host["name"] for host in app.get("machines", ()) if host["state"] == UNKNOWN]


def unreachable_servers(cluster: ClusterState) -> list[str]:
    """Return the cluster members that don't respond, except witnesses."""
    members = cluster.get("machines", ())
    return [member["name"] for member in members if not (member["answers"] or member["witness"])]


def warn_of_unreachable(output: Output, servers: Iterable[str], what: str) -> None:
    """Warn that ``what``, such as log lines, is missing for each unreachable server."""
    for name in servers:
        output.remark(f"{name} doesn't respond, so its {what} are not shown")


def cluster_table(
    apps: Sequence[responses.AppStatus],
    machines: Sequence[responses.ClusterMachine],
    width: int | None,
) -> tuple[list[str], list[list[str]], set[str]]:
    """Build the table of apps by cluster member; return headers, rows and numeric columns.

    :param width: terminal width; None without a terminal.
    """
    names = [one["name"] for one in machines if not one["witness"]]
    room = sum(len(name) + GAP for name in names)
    if width is not None and room > width / MACHINES_WIDTH_DIVISOR:
        columns = ["workers", "missing on"]
        cells = [_summary(app) for app in apps]
    else:
        columns = names
        cells = [_each(app, names) for app in apps]
    headers = ["name", "state", *columns, *SUMS]
    rows = [
        [
            app["name"],
            DOWN if app["condition"] == DOWN and app["state"] == UNKNOWN else app["state"],
            *there,
            *_sums(app),
        ]
        for app, there in zip(apps, cells, strict=True)
    ]
    return headers, rows, {*names, *SUMS, "workers"}


def _each(app: responses.AppStatus, names: Sequence[str]) -> list[str]:
    """Return an app's cell for each machine; empty if the app doesn't run there."""
    there = (one for one in app["machines"] if one["state"] != "stopped")
    known = {one["name"]: machine_summary(one) for one in there}
    return [known.get(name, "") for name in names]


def _summary(app: responses.AppStatus) -> list[str]:
    online = sum(host["online"] for host in app["machines"])
    wanted = sum(host["wanted"] for host in app["machines"])
    short = [one["name"] for one in app["machines"] if one["online"] < one["wanted"]]
    return [f"{online}/{wanted}" if wanted else "", " ".join(short)]


def _sums(app: responses.AppStatus) -> list[str]:
    if not app["workers"]:
        return ["", "", ""]
    rate = f"{app['requestsPerSecond']:.1f}"
    cpu = sum(worker["cpuPercent"] for worker in app["workers"])
    memory = sum(worker["memoryBytes"] for worker in app["workers"])
    return [f"{cpu:.1f}%", binary_size(memory), rate]
