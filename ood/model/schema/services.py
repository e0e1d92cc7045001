"""Field types of balancer services, and cross-field validation.

Messages that clients of the original API compare are unchanged: see :data:`KNOWN_PROBLEMS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any, TypeVar

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.schema.key import parse_values
from ood.model.services import (
    ANY_FORWARDER,
    CHECK_TYPES,
    DEFAULT_FORWARDER,
    DEFAULT_TYPE,
    FAILURE_ACTIONS,
    FIXED_PORT,
    FLAGS,
    FORWARDERS,
    SCHEDULERS,
    TYPES,
    Check,
    Server,
    Service,
    parse_ip,
    wire_bytes,
)
from ood.model.settings.key import Key
from ood.model.values.hostnames import parse_name
from ood.model.values.kinds import ValueType, choice, integer, show_value

Value = TypeVar("Value")

BAD_SCHEDULER = "Invalid Service Scheduler"
BAD_FORWARDER = "Invalid Server Forwarder"
BAD_FORWARDER_PORT = "Invalid Server Port for Forwarder"
BAD_PROTOCOL = "Unsupported Protocol - '{}'"
SOCKET_IN_USE = "Socket in use: '{}:{}'"

KNOWN_PROBLEMS = (
    BAD_SCHEDULER,
    BAD_FORWARDER,
    BAD_FORWARDER_PORT,
    "Unsupported Protocol",
    "Socket in use",
)
"""Message prefixes that clients compare literally, so no key is prepended."""

LARGEST_PORT = 65535
LARGEST_WEIGHT = 65535
"""ipvsadm's limit; the kernel multiplies weights with connection counts."""
LARGEST_COUNT = 2**31 - 1
"""Larger thresholds overflow the kernel's signed comparisons."""
LARGEST_MARK = 2**32 - 1
LONGEST_PERSISTENCE_SECONDS = 31 * 24 * 3600
"""ipvsadm's limit; longer ones overflow the kernel's timers on 32-bit machines."""
LONGEST_DRAIN_SECONDS = 24 * 3600
"""A day; longer connections are cut."""
SHORTEST_CHECK_SECONDS = 0.1
"""Shortest interval of health checks: more than ten a second are a burden for a server."""
LONGEST_CHECK_SECONDS = 3600.0
MOST_RETRIES = 100
MOST_SERVERS = 4093
"""Size of the mh scheduler's table, which limits the number of servers."""


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise ValueError(f"{show_value(value)} is not a string")
    return value


def _host(value: Any) -> str:
    parsed = parse_ip(_text(value))
    if parsed is None:
        raise ValueError(f"{show_value(value)} is not an address")
    return str(parsed)


def _app(value: Any) -> str:
    try:
        return parse_name(_text(value))
    except ValueError:
        raise ValueError(f"{show_value(value)} is not an app's name") from None


def _seconds(value: Any) -> float:
    number = isinstance(value, int | float) and not isinstance(value, bool)
    if not number or not SHORTEST_CHECK_SECONDS <= value <= LONGEST_CHECK_SECONDS:
        raise ValueError(f"{show_value(value)} is not valid")
    return float(value)


def _words(value: Any) -> tuple[str, ...]:
    if not isinstance(value, list | tuple) or not all(isinstance(word, str) for word in value):
        raise ValueError("is not a list of strings")
    return tuple(value)


def _flags(value: Any) -> tuple[str, ...]:
    words = _words(value)
    unknown = next((word for word in words if word not in FLAGS), None)
    if unknown is not None:
        raise ValueError(f"{show_value(unknown)} is unknown")
    return words


def _wire_text(value: Any) -> str:
    wire_bytes(_text(value))
    return str(value)


def _statuses(value: Any) -> tuple[int, int]:
    if (
        isinstance(value, list | tuple)
        and len(value) == 2
        and all(isinstance(status, int) and 100 <= status <= 599 for status in value)
        and value[0] <= value[1]
    ):
        return (value[0], value[1])
    raise ValueError(f"{show_value(value)} is not valid")


def _known(problem: str, *words: str) -> ValueType:
    """Return a type that accepts ``words``, and fails with the message that clients expect."""

    def parse(value: Any) -> str:
        if value not in words:
            raise ValueError(problem.format(value))
        return str(value)

    return ValueType(parse, "")


TEXT = ValueType(_text, "a string")
HOST = ValueType(_host, "an IPv4 or IPv6 address")
PORT = integer(0, LARGEST_PORT)
SECONDS = ValueType(_seconds, f"seconds, {SHORTEST_CHECK_SECONDS} to {LONGEST_CHECK_SECONDS:.0f}")
WIRE_TEXT = ValueType(_wire_text, "a string")
ANYTHING = ValueType(lambda value: value, "")
"""Accepts any value; for nested objects, which are validated separately."""
RESPONSE_ONLY = frozenset({"id", "statistics"})
"""Response-only fields, which clients may send back."""


def _table(**kinds: ValueType) -> Mapping[str, Key]:
    return {name: Key(kind, "") for name, kind in kinds.items()}


CHECK_KEYS = _table(
    type=choice(*CHECK_TYPES),
    interval=SECONDS,
    timeout=SECONDS,
    retries=integer(0, MOST_RETRIES),
    rise=integer(1, MOST_RETRIES),
    port=PORT,
    path=TEXT,
    host=TEXT,
    status=ValueType(_statuses, "lowest and highest status"),
    send=WIRE_TEXT,
    expect=WIRE_TEXT,
    script=ValueType(_words, "a command, arguments"),
    on_failure=choice(*FAILURE_ACTIONS),
)
SERVER_KEYS = _table(
    host=HOST,
    port=PORT,
    app=ValueType(_app, "the name of an app"),
    forwarder=_known(BAD_FORWARDER, *FORWARDERS, ANY_FORWARDER),
    weight=integer(0, LARGEST_WEIGHT),
    upper_threshold=integer(0, LARGEST_COUNT),
    lower_threshold=integer(0, LARGEST_COUNT),
)
SERVICE_KEYS = _table(
    host=HOST,
    port=PORT,
    type=_known(BAD_PROTOCOL, *TYPES),
    scheduler=_known(BAD_SCHEDULER, *SCHEDULERS),
    persistence=integer(0, LONGEST_PERSISTENCE_SECONDS),
    netmask=TEXT,
    mark=integer(0, LARGEST_MARK),
    flags=ValueType(_flags, ", ".join(FLAGS)),
    drain=integer(0, LONGEST_DRAIN_SECONDS),
    proxy_protocol=integer(0, 2),
    check=ANYTHING,
    servers=ANYTHING,
    interface=TEXT,
)
ALL_IPV4 = "0.0.0.0"  # noqa: S104 - the family of a mark, or a stand-in for a wrong address
OPEN_FORWARDERS = ("", None, "r", ANY_FORWARDER)
"""Values of ``forwarder`` that a server of the other IP family may have: it needs a relay."""
FIELD_ALIASES = {"UpperThreshold": "upper_threshold", "LowerThreshold": "lower_threshold"}
"""Alternative field names that portal uses in server lists."""


@dataclass(frozen=True)
class ParseOptions:
    """Options that make parsing balancer services more lenient for API requests.

    :ivar address_of: returns the address of a network interface, None if it has none; a service may
        then have an ``interface`` instead of a ``host``.
    :ivar forwarder: default for servers; :data:`~ood.model.services.ANY_FORWARDER` is allowed
        only as the default, to be replaced by the caller.
    :ivar later_wins: whether the last of several entries with the same id wins.
    """

    address_of: Callable[[str], str | None] | None = None
    forwarder: str = DEFAULT_FORWARDER
    later_wins: bool = False


STRICT = ParseOptions()


def read_services(
    raw: object, at: str = "", leniency: ParseOptions = STRICT
) -> tuple[Service, ...]:
    """Parse and validate a JSON array of load balancer services; ids must differ.

    :param at: path of the array, for errors.
    """
    return _read(lambda faults: _services(raw, at, faults, leniency))


def read_service(raw: object, leniency: ParseOptions = STRICT) -> Service:
    """Parse and validate a load balancer service from a JSON object."""
    return _read(lambda faults: _service(raw, "", faults, leniency))


def read_server(raw: object, service: Service, leniency: ParseOptions = STRICT) -> Server:
    """Parse and validate one server of a load balancer service from a JSON object."""
    return _read(lambda faults: _server(raw, "", service, faults, leniency))


def read_servers(
    raw: object, service: Service, leniency: ParseOptions = STRICT
) -> tuple[Server, ...]:
    """Parse and validate the servers of a load balancer service from a JSON array."""
    return _read(lambda faults: _servers(raw, "", service, faults, leniency))


def _read(reader: Callable[[list[Fault]], Value]) -> Value:
    faults: list[Fault] = []
    value = reader(faults)
    if faults:
        raise InvalidError(faults)
    return value


class _Fields(dict[str, Any]):
    """The parsed fields of a JSON object, omitting empty and invalid ones."""

    def __init__(self, table: Mapping[str, Key], raw: object, at: str, faults: list[Fault]) -> None:
        self._prefix = f"{at}." if at else ""
        self._faults = faults
        self.given: dict[str, Any] = {}
        if not isinstance(raw, Mapping):
            faults.append(Fault(at or "body", "is not a JSON object"))
            raw = {}
        for spelling, value in raw.items():
            name = FIELD_ALIASES.get(str(spelling), str(spelling))
            if self.given.setdefault(name, value) != value:
                self.wrong(name, f"contradicts {spelling}")
        filled = {
            name: value
            for name, value in self.given.items()
            if value not in ("", None) and name not in RESPONSE_ONLY
        }
        super().__init__(parse_values(table, filled, self._prefix, faults))

    def wrong(self, name: str, problem: str, allowed: str = "") -> None:
        self._faults.append(Fault(self._prefix + name, problem, allowed))

    def need(self, *names: str) -> None:
        """Report fields that are missing or 0, unless already reported as invalid."""
        for name in names:
            if self.given.get(name, "") in ("", None):
                self.wrong(name, "is missing")
            elif self.get(name) == 0:
                self.wrong(name, "0 is not valid")

    def refuse(self, names: Iterable[str], reason: str) -> None:
        """Report fields that conflict with others."""
        for name in names:
            if self.get(name):
                self.wrong(name, reason)

    def of(self, kind: type[msgspec.Struct]) -> dict[str, Any]:
        """Return the values of a struct's fields."""
        return {name: self[name] for name in kind.__struct_fields__ if name in self}


def _items(raw: object, at: str, faults: list[Fault]) -> list[tuple[str, object]]:
    if isinstance(raw, list | tuple):
        return [(f"{at}[{index}]", item) for index, item in enumerate(raw)]
    faults.append(Fault(at or "body", "is not a JSON array"))
    return []


def _services(
    raw: object, at: str, faults: list[Fault], leniency: ParseOptions
) -> tuple[Service, ...]:
    items = _items(raw, at, faults)
    services = [_service(item, path, faults, leniency) for path, item in items]
    return _distinct(services, items, faults, leniency)


Entry = TypeVar("Entry", Service, Server)


def _distinct(
    entries: list[Entry],
    items: list[tuple[str, object]],
    faults: list[Fault],
    leniency: ParseOptions,
) -> tuple[Entry, ...]:
    """Return the entries; duplicate ids are an error, unless the later one may win."""
    if faults:  # placeholders for invalid values would look like duplicates
        return tuple(entries)
    seen: dict[str, str] = {}
    for (at, _), entry in zip(items, entries, strict=True):
        if entry.id in seen and not leniency.later_wins:
            faults.append(Fault(at, f"{entry.id} is already {seen[entry.id]}"))
        seen.setdefault(entry.id, at)
    return tuple({entry.id: entry for entry in entries}.values())


def _service(raw: object, at: str, faults: list[Fault], leniency: ParseOptions) -> Service:
    fields = _Fields(SERVICE_KEYS, raw, at, faults)
    if leniency.address_of is None:
        fields.refuse(["interface"], "can only be set through the API")
    elif "interface" in fields:  # it takes precedence over a host
        found = leniency.address_of(fields["interface"])
        if found is None:
            fields.wrong(
                "interface", f"{show_value(fields['interface'])} has no address on this server"
            )
        fields["host"] = fields.given["host"] = found or ALL_IPV4
    kind = fields.get("type", DEFAULT_TYPE)
    if kind == "fwmark":
        fields.need("mark")
        fields.refuse(["port"], "has no meaning with a mark")
        if fields.setdefault("host", ALL_IPV4) not in {ALL_IPV4, "::"}:
            fields.wrong("host", f"{fields['host']} has no meaning with a mark", f"{ALL_IPV4}, ::")
    else:
        fields.need("host", "port")
        fields.refuse(["mark"], "requires type fwmark")
    if kind != "tcp":
        fields.refuse(["proxy_protocol"], "requires type tcp")
    if "check" in fields:
        fields["check"] = _check(fields["check"], f"{at}.check" if at else "check", faults)
    values = {"host": ALL_IPV4, "port": 0, **fields.of(Service), "servers": ()}
    service = Service(**values)
    _check_netmask(fields, service)
    path = f"{at}.servers" if at else "servers"
    return service.with_servers(
        _servers(fields.get("servers", ()), path, service, faults, leniency)
    )


def _check_netmask(fields: _Fields, service: Service) -> None:
    text = service.netmask
    if service.family == 6:
        good, allowed = text.isdecimal() and 1 <= int(text) <= 128, "a prefix length, 1 to 128"
    else:
        mask = parse_ip(text)
        hosts = int(mask) ^ 0xFFFFFFFF if isinstance(mask, IPv4Address) and int(mask) else 1 << 32
        good, allowed = hosts < 1 << 32 and not hosts & (hosts + 1), "a mask like 255.255.255.0"
    if text and not good:
        fields.wrong("netmask", f"{show_value(text)} is not valid", allowed)


def _servers(
    raw: object, at: str, service: Service, faults: list[Fault], leniency: ParseOptions
) -> tuple[Server, ...]:
    items = _items(raw, at, faults)
    if len(items) > MOST_SERVERS:
        faults.append(Fault(at or "body", f"has {len(items)} servers", f"at most {MOST_SERVERS}"))
        return ()
    servers = [_server(item, path, service, faults, leniency) for path, item in items]
    return _distinct(servers, items, faults, leniency)


def _server(
    raw: object, at: str, service: Service, faults: list[Fault], leniency: ParseOptions
) -> Server:
    fields = _Fields(SERVER_KEYS, raw, at, faults)
    marked = service.type == "fwmark"
    if fields.given.get("app"):
        _check_app(fields, service)
    else:
        fields.need("host", *([] if marked else ["port"]))
        _choose_forwarder(fields, service, leniency)
    server = Server(**fields.of(Server))
    if server.lower_threshold > server.upper_threshold:
        limit = f"at most upper_threshold ({server.upper_threshold})"
        fields.wrong("lower_threshold", f"{server.lower_threshold} is above upper_threshold", limit)
    # The kernel accepts a different port here but ignores it: packets keep their own.
    if (
        server.forwarder in FIXED_PORT
        and not (server.app or marked)
        and server.port != service.port
    ):
        fields.wrong("port", BAD_FORWARDER_PORT)
    return server


def _check_app(fields: _Fields, service: Service) -> None:
    fields.refuse(["host", "port"], "can't be combined with app: ood knows its apps' addresses")
    if service.type != "tcp":
        fields.wrong("app", f"apps require type tcp, not {service.type}")
    if fields.get("forwarder", "m") not in {"m", ANY_FORWARDER}:
        fields.wrong("forwarder", BAD_FORWARDER)
    fields["forwarder"] = "m"


def _choose_forwarder(fields: _Fields, service: Service, leniency: ParseOptions) -> None:
    """Apply the default forwarder, or relaying if the server's IP family differs from the
    service's.
    """
    forwarder = fields.setdefault("forwarder", leniency.forwarder)
    if forwarder == ANY_FORWARDER != leniency.forwarder:
        fields.wrong("forwarder", BAD_FORWARDER)
    if "host" in fields and (":" in fields["host"]) != (service.family == 6):
        if service.type != "tcp" or fields.given.get("forwarder", "") not in OPEN_FORWARDERS:
            problem = f"is not IPv{service.family}, unlike its service"
            fields.wrong("host", problem, "either family for type tcp with forwarder r")
        fields["forwarder"] = "r"


def _check(raw: object, at: str, faults: list[Fault]) -> Check:
    fields = _Fields(CHECK_KEYS, raw, at, faults)
    check = Check(**fields.of(Check))
    if (check.type == "script") != bool(check.script):
        fields.wrong(
            "script",
            "is required for type script, and not allowed otherwise",
            "a command, arguments",
        )
    if check.type not in {"tcp", "udp"}:
        fields.refuse(["send", "expect"], "requires type tcp or udp")
    if check.expect and not check.send and check.type == "udp":
        fields.wrong("expect", "needs send: a UDP server only sends replies")
    if not check.path.startswith("/") or any(ord(letter) <= 32 for letter in check.path):
        fields.wrong("path", f"{show_value(check.path)} is not valid", "a path that begins with /")
    if any(ord(letter) <= 32 for letter in check.host):
        fields.wrong("host", f"{show_value(check.host)} is not a host name")
    return check
