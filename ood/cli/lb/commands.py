"""``ood lb``: the L4 balancer's commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import Request
from ood.cli.console.input import read_text
from ood.cli.lb.options import (
    FROM_JSON,
    INTERFACE,
    JSON_LIST,
    SERVER,
    SERVER_FIELDS,
    SERVER_ID,
    SERVICE,
    SERVICE_FIELDS,
    given_fields,
    merge_health_check,
    server_and_service,
    server_fields,
    service_fields,
    service_id,
)
from ood.cli.lb.tables import draining_status, show_server_table, show_service_table
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation

T = TypeVar("T")

WATCH_SECONDS = 2.0
"""Interval at which the kernel updates its rates."""
SHORTEST_WATCH_SECONDS = 0.2
"""Minimum refresh interval; faster updates would be unreadable."""

STATISTICS = {"statistics": "true"}


CLEAR_SCREEN = "\x1b[H\x1b[2J"

lb = group(
    "lb",
    "Manage the TCP and UDP load balancer.\n\n"
    "Specify a service by its ID (tcp-203_0_113_10-80) or with -O, -R and -T, and a server by its "
    "ID (10_0_0_11-8080) or with -o and -p.",
    "ood lb add-service -O 203.0.113.10 -R 80 -s wlc",
    "ood lb add-server -O 203.0.113.10 -R 80 -o 10.0.0.11 -p 8080",
    "ood lb show-services",
    "ood lb watch",
    "ood lb set-server tcp-203_0_113_10-80 10_0_0_11-8080 -w 0",
    "ood lb remove-server tcp-203_0_113_10-80 10_0_0_11-8080",
    "ood lb set-services -j @services.json",
)
subcommand = partial(command, parent=lb)


@subcommand("show-services", "ood lb show-services", "ood lb show-services --json")
async def show_services(session: CommandContext) -> None:
    """Show all services and servers with their counters."""
    services = await _ask(session, routes.list_services().with_query(STATISTICS))
    show_service_table(session.output, services, await _draining(session))


@subcommand("show-service", "ood lb show-service tcp-203_0_113_10-80")
@SERVICE
def show_service(invocation: Invocation, **given: Any) -> None:
    """Show one service and its servers."""
    service = service_id(given)
    invocation.run(lambda session: _show_service(session, service))


@subcommand(
    "add-service",
    "ood lb add-service -O 203.0.113.10 -R 80 -T tcp -s wrr -e 300",
    "ood lb add-service --interface eth0 -R 80 --check http --check-path /up",
    """ood lb add-service -j '{"host": "fd00::1", "port": 53, "type": "udp"}'""",
)
@FROM_JSON
@SERVICE
@INTERFACE
@SERVICE_FIELDS
def add_service(invocation: Invocation, service: str | None, **given: Any) -> None:
    """Add a service."""
    if service is not None:
        raise click.UsageError("a new service has no ID yet: specify its address with -O and -R")
    body = service_fields(given)
    if not body.get("mark") and not ("port" in body and {"host", "interface"} & set(body)):
        raise click.UsageError("missing address: specify it with -O and -R, or -j")
    invocation.run(lambda session: _add(session, routes.add_service(), body))


@subcommand(
    "set-service",
    "ood lb set-service tcp-203_0_113_10-80 -s sh",
    "ood lb set-service tcp-203_0_113_10-80 --check http --check-path /up",
    "ood lb set-service -j @service.json -O 203.0.113.10 -R 80",
)
@FROM_JSON
@SERVICE
@SERVICE_FIELDS
def set_service(invocation: Invocation, **given: Any) -> None:
    """Change a service.

    Only the given fields change; with -j, the others are reset to their defaults.
    """
    whole = given["value"] is not None
    service = service_id(given)
    body = service_fields(given)
    if not body:
        raise click.UsageError("nothing to change: use an option such as -s wlc, or -j")
    invocation.run(lambda session: _change_service(session, service, body, whole=whole))


@subcommand("remove-service", "ood lb remove-service -O 203.0.113.10 -R 80")
@SERVICE
def remove_service(invocation: Invocation, **given: Any) -> None:
    """Drain and remove a service."""
    service = service_id(given)
    invocation.run(lambda session: _remove(session, service))


@subcommand("set-services", "ood lb set-services -j @services.json", "ood lb set-services -j '[]'")
@JSON_LIST
def set_services(invocation: Invocation, value: Any) -> None:
    """Replace all services; after an error nothing is changed."""
    invocation.run(lambda session: _replace(session, routes.set_services(), value))


@subcommand("show-servers", "ood lb show-servers tcp-203_0_113_10-80")
@SERVICE
def show_servers(invocation: Invocation, **given: Any) -> None:
    """Show the servers of a service."""
    service = service_id(given)
    invocation.run(lambda session: _show_servers(session, service))


@subcommand("show-server", "ood lb show-server tcp-203_0_113_10-80 10_0_0_11-8080")
@SERVICE
@SERVER_ID
@SERVER
def show_server(invocation: Invocation, **given: Any) -> None:
    """Show one server of a service."""
    name, service = server_and_service(given)
    invocation.run(lambda session: _show_servers(session, service, name))


@subcommand(
    "add-server",
    "ood lb add-server -O 203.0.113.10 -R 80 -o 10.0.0.11 -p 8080 -f m -w 2",
    "ood lb add-server tcp-203_0_113_10-80 --app example.com",
)
@FROM_JSON
@SERVICE
@SERVER
@SERVER_FIELDS
def add_server(invocation: Invocation, **given: Any) -> None:
    """Add a server to a service."""
    service = service_id(given)
    from ood.model.services import ANY_FORWARDER

    body = {"forwarder": ANY_FORWARDER, **server_fields(given)}  # the API chooses one that works
    invocation.run(lambda session: _add(session, routes.add_server(service), body))


@subcommand(
    "set-server",
    "ood lb set-server tcp-203_0_113_10-80 10_0_0_11-8080 -w 0",
    "ood lb set-server -O 203.0.113.10 -R 80 -o 10.0.0.11 -p 8080 -w 3 -u 200",
)
@SERVICE
@SERVER_ID
@SERVER
@SERVER_FIELDS
def set_server(invocation: Invocation, **given: Any) -> None:
    """Change a server; with weight 0 it keeps its connections and gets no new ones."""
    name, service = server_and_service(given)
    body = given_fields(given)
    if not body:
        raise click.UsageError("nothing to change: use an option such as -w 0")
    invocation.run(lambda session: _change_server(session, service, name, body))


@subcommand("remove-server", "ood lb remove-server tcp-203_0_113_10-80 10_0_0_11-8080")
@SERVICE
@SERVER_ID
@SERVER
def remove_server(invocation: Invocation, **given: Any) -> None:
    """Drain a server and remove it from a service."""
    name, service = server_and_service(given)
    invocation.run(lambda session: _remove(session, service, name))


@subcommand("set-servers", "ood lb set-servers tcp-203_0_113_10-80 -j @servers.json")
@JSON_LIST
@SERVICE
def set_servers(invocation: Invocation, value: Any, **given: Any) -> None:
    """Replace all servers of a service; after an error nothing is changed."""
    service = service_id(given)
    invocation.run(lambda session: _replace(session, routes.set_servers(service), value))


@subcommand(
    "import", "ood lb import /etc/keepalived/keepalived.conf", "ipvsadm-save -n | ood lb import -"
)
@click.argument("file", metavar="FILE|-")
@click.option("--dry-run", is_flag=True, help="Print the services as JSON without adding them.")
def import_(invocation: Invocation, file: str, *, dry_run: bool) -> None:
    """Import services from keepalived.conf or the output of ipvsadm-save.

    Anything that can't be imported is reported with its line number.
    """
    from ood.cli.lb.ipvsadm import is_ipvsadm, read_ipvsadm
    from ood.cli.lb.keepalived import read_keepalived
    from ood.cli.lb.service_import import import_services

    text = read_text(file)
    imported = read_ipvsadm(text) if is_ipvsadm(text) else read_keepalived(text)
    import_services(invocation, file, imported, dry_run=dry_run)


@subcommand("watch", "ood lb watch", "ood lb watch --interval 5")
@click.option(
    "--interval",
    type=click.FloatRange(SHORTEST_WATCH_SECONDS),
    default=WATCH_SECONDS,
    metavar="S",
    help=f"Seconds between updates (default: {WATCH_SECONDS:.0f}).",
)
@click.option("--count", type=click.IntRange(1), metavar="N", help="Stop after N updates.")
async def watch(session: CommandContext, interval: float, count: int | None) -> None:
    """Show all services and keep updating until Ctrl-C."""
    shown = 0
    while True:
        services = await _ask(session, routes.list_services().with_query(STATISTICS))
        if session.output.json:
            session.output.value(services, indent=None)
        else:
            if session.output.terminal:
                session.output.out.write(CLEAR_SCREEN)
            show_service_table(session.output, services, await _draining(session))
        session.output.flush()
        shown += 1
        if shown == count:
            return
        await session.sleep(interval)


def _hint(message: str) -> str:
    """Return the hint for an error message, whose prefix is the same for all API clients."""
    from ood.model.schema.services import BAD_FORWARDER, BAD_FORWARDER_PORT, BAD_SCHEDULER
    from ood.model.services import FORWARDERS, SCHEDULERS, TYPES

    hints = {
        BAD_SCHEDULER: f"allowed: {', '.join(SCHEDULERS)}",
        BAD_FORWARDER: f"allowed: {', '.join(FORWARDERS)}",
        BAD_FORWARDER_PORT: "with g and i it must be the service's port; "
        "for another one use -f r or m",
        "Unsupported Protocol": f"allowed: {', '.join(TYPES)}",
        "Socket in use": "ood or another service already listens there: choose another port",
    }
    return next((hint for begin, hint in hints.items() if message.startswith(begin)), "")


async def _ask(session: CommandContext, request: Request[T], body: object = None) -> T:
    try:
        return await session.client.ask(request, body)
    except ApiError as error:
        if not error.hint:
            error.set_remedies(_hint(error.message))
        raise


async def _add(
    session: CommandContext,
    request: Request[responses.L4Service | responses.L4Server],
    body: Mapping[str, Any],
) -> None:
    answer = await _ask(session, request, dict(body))
    session.output.result(answer, f"{answer['id']} is configured.")


async def _change_service(
    session: CommandContext, service: str, body: Mapping[str, Any], *, whole: bool
) -> None:
    """Change some fields of a service, or with ``whole`` replace it."""
    current = None if whole else await _ask(session, routes.get_service(service))
    changed: dict[str, Any] = {**(current or {}), **body}
    if changed.get("check"):
        changed["check"] = merge_health_check(
            current.get("check") if current else None, changed["check"]
        )
    answer = await _ask(session, routes.set_service(service), changed)
    session.output.result(answer, f"Changed {answer['id']}.")


async def _change_server(
    session: CommandContext, service: str, name: str, body: Mapping[str, Any]
) -> None:
    """Change some fields of the server ``name`` of a service."""
    reading = routes.get_server(service, name)
    current = await _ask(session, reading)
    answer = await _ask(session, routes.set_server(service, name), {**current, **body})
    text = f"Changed {answer['id']}."
    if not answer["weight"] and not session.output.json:
        numbers = (await _ask(session, reading.with_query(STATISTICS)))["statistics"]
        text = f"{answer['id']} gets no new connections; {numbers.get('active', 0)} left."
    session.output.result(answer, text)


async def _replace(
    session: CommandContext,
    request: Request[Sequence[responses.L4Service | responses.L4Server]],
    values: object,
) -> None:
    answer = await _ask(session, request, values)
    names = ", ".join(value["id"] for value in answer)
    session.output.result(answer, f"Configured: {names}" if names else "There are none left.")


async def _remove(session: CommandContext, service: str, name: str = "") -> None:
    """Remove a service, or the server ``name`` of one; a missing one isn't an error."""
    existed = any(
        one["id"] == service and name in {"", *(server["id"] for server in one["servers"])}
        for one in await _ask(session, routes.list_services())
    )
    request = routes.remove_server(service, name) if name else routes.remove_service(service)
    answer = await _ask(session, request)
    missing = f"server {name} of {service}" if name else f"service {service}"
    done = f"Removed {name or service}." if existed else f"There is no {missing}."
    session.output.result(answer, done)
    if not session.output.json:
        for server in await _draining(session, service):
            if name in {"", server["server"]} and server["connections"]:
                session.output.say(f"{server['server']} of {draining_status(server)}")


async def _draining(session: CommandContext, service: str = "") -> list[responses.L4Draining]:
    """Return the servers that are being drained, of one service or of all."""
    try:
        found = await _ask(session, routes.list_draining())
    except ApiError:  # a service that has not been restarted since an update knows no such route
        return []
    return [server for server in found if service in {"", server["service"]}]


async def _show_service(session: CommandContext, name: str) -> None:
    service = await _ask(session, routes.get_service(name).with_query(STATISTICS))
    if session.output.json:
        session.output.value(service)
    else:
        show_service_table(session.output, [service], await _draining(session, service["id"]))


async def _show_servers(session: CommandContext, service: str, name: str = "") -> None:
    """Show the servers of a service, or only the one called ``name``."""
    if name:
        servers = [await _ask(session, routes.get_server(service, name).with_query(STATISTICS))]
    else:
        servers = await _ask(session, routes.list_servers(service).with_query(STATISTICS))
    if session.output.json:
        session.output.value(servers[0] if name else servers)
    else:
        show_server_table(session.output, servers)
