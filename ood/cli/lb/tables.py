"""Tables of services and servers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from ood.cli.connection import responses
from ood.cli.console.output import Output
from ood.cli.console.text import binary_size, pluralize

COLUMNS = (
    "service",
    "scheduler",
    "server",
    "fwd",
    "weight",
    "active",
    "inactive",
    "conns",
    "conns/s",
    "in",
    "out",
    "in/s",
    "out/s",
    "state",
)
"""Columns of ``ood lb show-services``."""
TERMINAL_COLUMNS = tuple(column for column in COLUMNS if column != "server")
"""Columns on a terminal, where servers are indented below their service."""
SERVER_COLUMNS = COLUMNS[2:]
NUMBERS = {*COLUMNS[4:-1]}
"""Right-aligned columns."""


def show_service_table(
    output: Output,
    services: Sequence[responses.L4Service],
    draining: Sequence[responses.L4Draining] = (),
) -> None:
    """Print the load balancer's services and backend servers, and any that are draining."""
    if output.json:
        output.value(services)
    elif not services:
        output.advise(
            "There are no services yet. To add one", "ood lb add-service -O ADDRESS -R PORT"
        )
    else:
        columns = TERMINAL_COLUMNS if output.terminal else COLUMNS
        rows = [_row(cells, columns) for service in services for cells in _rows(service)]
        output.table(columns, rows, NUMBERS)
        for service in services:
            _show_failures(output, service["servers"], f" of {service['id']}")
    if not output.json:
        for server in draining:
            output.say(f"{server['server']} of {draining_status(server)}")


def draining_status(server: responses.L4Draining) -> str:
    """Describe the remaining connections of a server that is being drained."""
    connections, seconds = pluralize(server["connections"], "connection"), server["seconds_left"]
    return f"{server['service']} is draining: {connections} left, for up to {seconds} s"


def show_server_table(output: Output, servers: Sequence[responses.L4Server]) -> None:
    """Print a balancer service's backend servers, with their counters and failed checks."""
    if servers:
        rows = [_row(_server_cells(server), SERVER_COLUMNS) for server in servers]
        output.table(SERVER_COLUMNS, rows, NUMBERS)
        _show_failures(output, servers)
    else:
        output.say("There are no servers.")


def _rows(service: responses.L4Service) -> Iterable[dict[str, str]]:
    """Yield the cells of the service and of each of its servers."""
    yield {
        "service": service["id"],
        "scheduler": _scheduler(service),
        **_traffic(service["statistics"]),
        "state": "" if service["statistics"].get("applied") else "away",
    }
    for server in service["servers"]:
        yield {"service": service["id"], **_server_cells(server)}


def _row(cells: Mapping[str, str], columns: Sequence[str]) -> list[str]:
    if "server" in cells and "server" not in columns:
        cells = {**cells, "service": f"  {cells['server']}"}
    return [cells.get(column, "") for column in columns]


def _scheduler(service: responses.L4Service) -> str:
    persistence = service["persistence"]
    return f"{service['scheduler']} {persistence}s" if persistence else service["scheduler"]


def _server_cells(server: responses.L4Server) -> dict[str, str]:
    numbers = server["statistics"]
    return {
        "server": server["id"],
        "fwd": server["forwarder"],
        "weight": str(numbers.get("weight_in_use", server["weight"])),
        "active": str(numbers.get("active", 0)),
        "inactive": str(numbers.get("inactive", 0)),
        **_traffic(numbers),
        "state": _state(numbers),
    }


def _traffic(numbers: responses.L4ServiceStatistics) -> dict[str, str]:
    return {
        "conns": str(numbers.get("connections", 0)),
        "conns/s": str(numbers.get("connections_per_second", 0)),
        "in": binary_size(numbers.get("bytes_in", 0)),
        "out": binary_size(numbers.get("bytes_out", 0)),
        "in/s": binary_size(numbers.get("bytes_in_per_second", 0)),
        "out/s": binary_size(numbers.get("bytes_out_per_second", 0)),
    }


def _state(numbers: responses.L4ServerStatistics) -> str:
    """Return the state; "away" means out of the engine, because it was drained or doesn't run."""
    if not numbers.get("up", True):
        return "down"
    if not numbers.get("applied"):
        return "away"
    return "up" if "up" in numbers else ""


def _show_failures(output: Output, servers: Sequence[responses.L4Server], suffix: str = "") -> None:
    for server in servers:
        if not server["statistics"].get("up", True):
            output.say(f"{server['id']}{suffix} is down: {server['statistics']['check']}")
