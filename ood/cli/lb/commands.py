"""``ood lb``: the L4 balancer's commands."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import quote, unquote

import click

from ood.cli.connection.access import ApiError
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
    fields,
    merged_check,
    server_and_service,
    server_fields,
    service_fields,
    service_path,
)
from ood.cli.lb.tables import Value, draining_status, show_server_table, show_table
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation

WATCH_SECONDS = 2.0
"""Interval at which the kernel updates its rates."""
SHORTEST_WATCH_SECONDS = 0.2
"""Minimum refresh interval; faster updates would be unreadable."""

STATISTICS = "?statistics=true"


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
    services = await _ask(session, "GET", f"/services{STATISTICS}")
    show_table(session.output, services, await _draining(session))


@subcommand("show-service", "ood lb show-service tcp-203_0_113_10-80")
@SERVICE
def show_service(invocation: Invocation, **given: Any) -> None:
    """Show one service and its servers."""
    path = service_path(given)
    invocation.run(lambda session: _show_service(session, path))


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
    invocation.run(lambda session: _add(session, "/services", body))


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
    path = service_path(given)
    body = service_fields(given)
    if not body:
        raise click.UsageError("nothing to change: use an option such as -s wlc, or -j")
    invocation.run(lambda session: _change_service(session, path, body, whole=whole))


@subcommand("remove-service", "ood lb remove-service -O 203.0.113.10 -R 80")
@SERVICE
def remove_service(invocation: Invocation, **given: Any) -> None:
    """Drain and remove a service."""
    path = service_path(given)
    invocation.run(lambda session: _remove(session, path))


@subcommand("set-services", "ood lb set-services -j @services.json", "ood lb set-services -j '[]'")
@JSON_LIST
def set_services(invocation: Invocation, value: Any) -> None:
    """Replace all services; after an error nothing is changed."""
    invocation.run(lambda session: _replace(session, "/services", value))


@subcommand("show-servers", "ood lb show-servers tcp-203_0_113_10-80")
@SERVICE
def show_servers(invocation: Invocation, **given: Any) -> None:
    """Show the servers of a service."""
    path = service_path(given)
    invocation.run(lambda session: _show_servers(session, path))


@subcommand("show-server", "ood lb show-server tcp-203_0_113_10-80 10_0_0_11-8080")
@SERVICE
@SERVER_ID
@SERVER
def show_server(invocation: Invocation, **given: Any) -> None:
    """Show one server of a service."""
    name, path = server_and_service(given)
    invocation.run(lambda session: _show_servers(session, path, name))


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
    path = service_path(given)
    from ood.model.services import ANY_FORWARDER

    body = {"forwarder": ANY_FORWARDER, **server_fields(given)}  # the API chooses one that works
    invocation.run(lambda session: _add(session, f"{path}/servers", body))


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
    name, path = server_and_service(given)
    body = fields(given)
    if not body:
        raise click.UsageError("nothing to change: use an option such as -w 0")
    invocation.run(lambda session: _change_server(session, path, name, body))


@subcommand("remove-server", "ood lb remove-server tcp-203_0_113_10-80 10_0_0_11-8080")
@SERVICE
@SERVER_ID
@SERVER
def remove_server(invocation: Invocation, **given: Any) -> None:
    """Drain a server and remove it from a service."""
    name, path = server_and_service(given)
    invocation.run(lambda session: _remove(session, f"{path}/servers", name))


@subcommand("set-servers", "ood lb set-servers tcp-203_0_113_10-80 -j @servers.json")
@JSON_LIST
@SERVICE
def set_servers(invocation: Invocation, value: Any, **given: Any) -> None:
    """Replace all servers of a service; after an error nothing is changed."""
    path = service_path(given)
    invocation.run(lambda session: _replace(session, f"{path}/servers", value))


@subcommand(
    "import", "ood lb import /etc/keepalived/keepalived.conf", "ipvsadm-save -n | ood lb import -"
)
@click.argument("file", metavar="FILE|-")
@click.option("--dry-run", is_flag=True, help="Print the services as JSON without adding them.")
def import_(invocation: Invocation, file: str, *, dry_run: bool) -> None:
    """Import services from keepalived.conf or the output of ipvsadm-save.

    Anything that can't be imported is reported with its line number.
    """
    from ood.cli.lb.importing import import_services
    from ood.cli.lb.ipvsadm import is_ipvsadm, read_ipvsadm
    from ood.cli.lb.keepalived import read_keepalived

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
        services = await _ask(session, "GET", f"/services{STATISTICS}")
        if session.output.json:
            session.output.value(services, indent=None)
        else:
            if session.output.terminal:
                session.output.out.write(CLEAR_SCREEN)
            show_table(session.output, services, await _draining(session))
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


async def _ask(session: CommandContext, method: str, path: str, body: object = None) -> Any:
    try:
        return await session.client.ask(method, path, body, prefix="")
    except ApiError as error:
        error.hint = error.hint or _hint(error.message)
        raise


async def _add(session: CommandContext, path: str, body: Value) -> None:
    answer = await _ask(session, "POST", path, dict(body))
    session.output.result(answer, f"{answer['id']} is configured.")


async def _change_service(session: CommandContext, path: str, body: Value, *, whole: bool) -> None:
    """Change some fields of a service, or with ``whole`` replace it."""
    current = {} if whole else await _ask(session, "GET", path)
    changed = {**current, **body}
    if changed.get("check"):
        changed["check"] = merged_check(current.get("check"), changed["check"])
    answer = await _ask(session, "PUT", path, changed)
    session.output.result(answer, f"Changed {answer['id']}.")


async def _change_server(session: CommandContext, path: str, name: str, body: Value) -> None:
    """Change some fields of the server ``name`` of a service."""
    server_path = f"{path}/servers/{quote(name, safe='')}"
    current = await _ask(session, "GET", server_path)
    answer = await _ask(session, "PUT", server_path, {**current, **body})
    text = f"Changed {answer['id']}."
    if not answer["weight"] and not session.output.json:
        numbers = (await _ask(session, "GET", f"{server_path}{STATISTICS}"))["statistics"]
        text = f"{answer['id']} gets no new connections; {numbers.get('active', 0)} left."
    session.output.result(answer, text)


async def _replace(session: CommandContext, path: str, values: object) -> None:
    answer = await _ask(session, "PUT", path, values)
    names = ", ".join(value["id"] for value in answer)
    session.output.result(answer, f"Configured: {names}" if names else "There are none left.")


async def _remove(session: CommandContext, path: str, name: str = "") -> None:
    """Remove a service, or the server ``name`` of one; a missing one isn't an error."""
    service = unquote(path.split("/")[2])
    existed = any(
        one["id"] == service and name in {"", *(server["id"] for server in one["servers"])}
        for one in await _ask(session, "GET", "/services")
    )
    answer = await _ask(session, "DELETE", f"{path}/{quote(name, safe='')}" if name else path)
    missing = f"server {name} of {service}" if name else f"service {service}"
    done = f"Removed {name or service}." if existed else f"There is no {missing}."
    session.output.result(answer, done)
    if not session.output.json:
        for server in await _draining(session, service):
            if name in {"", server["server"]} and server["connections"]:
                session.output.say(f"{server['server']} of {draining_status(server)}")


async def _draining(session: CommandContext, service: str = "") -> list[Value]:
    """Return the servers that are being drained, of one service or of all."""
    try:
        found = await _ask(session, "GET", "/services/draining")
    except ApiError:  # a service that has not been restarted since an update knows no such route
        return []
    return [server for server in found if service in {"", server["service"]}]


async def _show_service(session: CommandContext, path: str) -> None:
    service = await _ask(session, "GET", f"{path}{STATISTICS}")
    if session.output.json:
        session.output.value(service)
    else:
        show_table(session.output, [service], await _draining(session, service["id"]))


async def _show_servers(session: CommandContext, path: str, name: str = "") -> None:
    """Show the servers of a service, or only the one called ``name``."""
    server_path = f"{path}/servers/{quote(name, safe='')}" if name else f"{path}/servers"
    answer = await _ask(session, "GET", f"{server_path}{STATISTICS}")
    if session.output.json:
        session.output.value(answer)
    else:
        show_server_table(session.output, [answer] if name else answer)
