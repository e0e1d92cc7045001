"""The options of ``ood lb``."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from typing import Any, TypeVar

import click

from ood.cli.connection import responses
from ood.cli.console.input import STDIN, read_bytes
from ood.cli.names import APP
from ood.errors import NotFoundError
from ood.text.encoding import TextError
from ood.text.jsontext import parse_json

F = TypeVar("F", bound=Callable[..., Any])
Options = dict[str, Any]
ADDRESS_AND_PORT = re.compile(r"([^:]+|\[.+\]):(\d+)")


def combine_options(*decorators: Callable[[F], F]) -> Callable[[F], F]:
    """Combine several click option decorators into one."""

    def decorate(function: F) -> F:
        for decorator in reversed(decorators):
            function = decorator(function)
        return function

    return decorate


def read_json(_: click.Context, parameter: click.Parameter, text: str | None) -> Any:
    """Parse the ``-j`` option, as a click callback: JSON text, ``@FILE``, or ``-`` for stdin."""
    if text is None:
        return None
    try:
        named = text == STDIN or text.startswith("@")
        return parse_json(read_bytes(text.removeprefix("@")) if named else text)
    except NotFoundError as error:
        raise click.BadParameter(error.message, param=parameter) from None
    except TextError as error:
        raise click.BadParameter(f"invalid JSON: {error}", param=parameter) from None


def port_callback(host: str) -> Callable[[click.Context, click.Parameter, int | None], int | None]:
    """Return a click callback that takes a missing port from a ``HOST:PORT`` address option.

    :param host: the name of the address option, whose value is then reduced to the host.
    """

    def port(context: click.Context, _: click.Parameter, value: int | None) -> int | None:
        match = ADDRESS_AND_PORT.fullmatch(context.params.get(host) or "")
        if value is not None or match is None:
            return value
        context.params[host] = match[1].strip("[]")
        return int(match[2])

    return port


FROM_JSON = click.option(
    "-j", "value", metavar="JSON|@FILE|-", callback=read_json, help="Fields as in the API."
)
JSON_LIST = click.option(
    "-j",
    "value",
    metavar="JSON|@FILE|-",
    callback=read_json,
    required=True,
    help="The complete list.",
)
SERVICE = combine_options(
    click.argument("service", required=False),
    click.option(
        "-O", "--service-host", "host", metavar="ADDRESS", help="Address that clients connect to."
    ),
    click.option(
        "-R",
        "--service-port",
        "port",
        type=int,
        metavar="N",
        callback=port_callback("host"),
        help="Port of the service.",
    ),
    click.option(
        "-T", "--service-type", "type", metavar="tcp|udp", help="Protocol (default: tcp)."
    ),
)
CHECK_PREFIX = "check_"
CHECK_FIELDS = combine_options(
    click.option(
        "--check",
        "check_type",
        metavar="TYPE",
        help="Health check: tcp, http, https, udp, script or none.",
    ),
    click.option("--check-path", metavar="PATH", help="Path for http and https (default: /)."),
    click.option("--check-host", metavar="NAME", help="Host header for http and https."),
    click.option("--check-status", metavar="N-N", help="Healthy statuses (default: 200-399)."),
    click.option(
        "--check-send", metavar="TEXT", help=r"Data that tcp and udp send; \xNN is a byte."
    ),
    click.option("--check-expect", metavar="TEXT", help="Text that the reply must contain."),
    click.option(
        "--check-script", metavar="COMMAND", help="Command for script; status 0 is healthy."
    ),
    click.option(
        "--check-port", type=int, metavar="N", help="Port to check (default: the server's)."
    ),
    click.option(
        "--check-interval", type=float, metavar="S", help="Seconds between checks (default: 5)."
    ),
    click.option(
        "--check-timeout", type=float, metavar="S", help="Seconds per check (default: 3)."
    ),
    click.option(
        "--check-retries",
        type=int,
        metavar="N",
        help="Retries before a server is down (default: 1).",
    ),
    click.option(
        "--check-rise", type=int, metavar="N", help="Successes before it is up again (default: 1)."
    ),
    click.option(
        "--on-failure",
        metavar="remove|quiesce",
        help="quiesce keeps a failed server's connections.",
    ),
)
SERVICE_FIELDS = combine_options(
    click.option("-s", "--scheduler", metavar="X", help="rr, wrr, lc, wlc, sh, ..."),
    click.option(
        "-e",
        "--persistence",
        type=int,
        metavar="S",
        help="Seconds a client stays with its server; 0 is off.",
    ),
    click.option(
        "-n", "--netmask", metavar="MASK", help="Netmask that groups clients for persistence."
    ),
    click.option("-b", "--flags", metavar="FLAG,...", help="sh-port, mh-fallback, one-packet, ..."),
    click.option(
        "--drain", type=int, metavar="S", help="Seconds a removed server may keep its connections."
    ),
    click.option(
        "--proxy-protocol",
        type=int,
        metavar="1|2",
        help="Send PROXY protocol headers of this version.",
    ),
    CHECK_FIELDS,
)
INTERFACE = click.option(
    "--interface", metavar="NAME", help="Use this interface's address instead of -O."
)
SERVER = combine_options(
    click.option(
        "-o", "--server-host", "server_host", metavar="ADDRESS", help="Address of the server."
    ),
    click.option(
        "-p",
        "--server-port",
        "server_port",
        type=int,
        metavar="N",
        callback=port_callback("server_host"),
        help="Port of the server.",
    ),
    click.option("--app", type=APP, metavar="APP", help="An ood app instead of an address."),
)
SERVER_ID = click.argument("server", required=False)
SERVER_FIELDS = combine_options(
    click.option(
        "-f", "--forwarder", metavar="g|i|m|r", help="Forwarding method (default: automatic)."
    ),
    click.option(
        "-w", "--weight", type=int, metavar="N", help="Relative share of connections (default: 1)."
    ),
    click.option(
        "-u",
        "--upper-threshold",
        type=int,
        metavar="N",
        help="Stop sending new connections at this count.",
    ),
    click.option(
        "-l",
        "--lower-threshold",
        type=int,
        metavar="N",
        help="Resume new connections below this count.",
    ),
)


def service_id(given: Options) -> str:
    """Pop the options that select a balancer service from ``given``; return the service's ID."""
    from ood.model.services import Service, normalize_ip

    host, port = given.pop("host", None), given.pop("port", None)
    kind, named = given.pop("type", None), given.pop("service", None)
    if named is None and (host is None or port is None):
        raise click.UsageError("missing service: specify its ID, or its address with -O and -R")
    if named is not None and (host is not None or port is not None):
        raise click.UsageError("specify the service by its ID or with -O and -R, not both")
    if named is None:
        named = Service(host=normalize_ip(host), port=port, type=kind or "tcp").id
    return str(named)


def server_name(given: Options) -> str:
    """Pop the options that select a backend server from ``given``; return the server's ID."""
    from ood.model.services import Server, normalize_ip

    host, port = given.pop("server_host", None), given.pop("server_port", None)
    app, named = given.pop("app", None), given.pop("server", None)
    if named is None and app is None and (host is None or port is None):
        raise click.UsageError("missing server: specify its ID, or its address with -o and -p")
    if named is not None:
        return str(named)
    return Server(host=normalize_ip(host or ""), port=port or 0, app=app or "").id


def given_fields(given: Options) -> Options:
    """Merge the JSON object from ``-j`` with the other options, which take precedence."""
    value = given.pop("value", None)
    if value is None:
        value = {}
    if not isinstance(value, dict):
        raise click.UsageError("-j: expected a JSON object")
    return {**value, **{key: one for key, one in given.items() if one is not None}}


def service_fields(given: Options) -> Options:
    """Convert command-line options to a balancer service's fields, with its health check."""
    check = {
        name.removeprefix(CHECK_PREFIX): given.pop(name)
        for name in [name for name in given if name.startswith(CHECK_PREFIX)]
    }
    check["on_failure"] = given.pop("on_failure")
    check["status"] = _status(check["status"])
    check["script"] = _script(check["script"])
    check = {key: value for key, value in check.items() if value is not None}
    flags = given.pop("flags")
    if flags is not None:
        given["flags"] = [flag for flag in flags.split(",") if flag]
    found = given_fields(given)
    if not isinstance(found.get("check") or {}, dict):
        raise click.UsageError("-j: expected a JSON object for check")
    if check.get("type") == "none":
        return {**found, "check": None}
    if check:
        found["check"] = merge_health_check(found.get("check"), check)
    return found


def _script(text: str | None) -> list[str] | None:
    try:
        return shlex.split(text) if text else None
    except ValueError as error:
        raise click.UsageError(f"--check-script: {str(error).lower()}") from None


def _status(text: str | None) -> list[int] | None:
    if text is None:
        return None
    lowest, _, highest = text.partition("-")
    if not lowest.isdecimal() or not (highest or lowest).isdecimal():
        raise click.UsageError("--check-status: expected a range such as 200-299")
    return [int(lowest), int(highest or lowest)]


COMMON_CHECK_FIELDS = frozenset({"interval", "timeout", "retries", "rise", "port", "on_failure"})
"""Fields that remain when a check's type changes."""


def merge_health_check(current: responses.L4Check | None, check: Options) -> Options:
    """Merge changes into a health check, dropping type-specific fields if its type changes."""
    before = dict(current or {})
    if check.get("type", before.get("type", "tcp")) != before.get("type", "tcp"):
        before = {key: value for key, value in before.items() if key in COMMON_CHECK_FIELDS}
    return {**before, **check}


def server_fields(given: Options) -> Options:
    """Convert command-line options to the fields of a balancer's backend server."""
    given["host"], given["port"] = given.pop("server_host"), given.pop("server_port")
    found = given_fields(given)
    if "app" not in found and not {"host", "port"} <= set(found):
        raise click.UsageError("missing server: use -o and -p, --app, or -j")
    return found


def server_and_service(given: Options) -> tuple[str, str]:
    """Pop the options that select a balancer's backend server; return its ID and its service's."""
    # with -O and -R a single argument is the server's id: the service needs none
    if given["host"] is not None and given["server"] is None:
        given["server"], given["service"] = given["service"], None
    return server_name(given), service_id(given)
