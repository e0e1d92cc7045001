"""Services and servers of the balancer: values, ids, and their JSON format.

Ids are ``type-host-port`` for a service and ``host-port`` for a server, with ``.`` and ``:`` of the
host replaced by ``_``. An IPv4 host has four decimal groups with single underscores; an IPv6 host
(in its shortest form) always has either a double underscore or seven single ones, so an id can be
parsed without ambiguity. Addresses that embed IPv4 in IPv6, which would break that, are refused in
favour of IPv4. A firewall-mark service has no address of its own: its id is ``fwmark-<mark>``, or
``fwmark6-<mark>`` for IPv6 traffic. A server that is an app of ood is ``app-<name>``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address, ip_address

import msgspec

SCHEDULERS = ("rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "mh", "fo", "ovf")
"""All schedulers, by the kernel's names."""

TYPES = ("tcp", "udp", "fwmark")
"""Types of services; ``fwmark`` takes packets that a firewall marked."""

FORWARDERS = {"g": "gatewaying", "i": "ipip", "m": "masquerading", "r": "relaying"}
"""Forwarding methods, by ipvsadm's letters; ``r`` is ood's own: a separate connection."""
ANY_FORWARDER = "auto"
"""Default in requests: any method that works without configuring the server."""
FIXED_PORT = frozenset({"g", "i"})
"""Forwarding methods that can't change a packet's port."""

FLAGS = ("one-packet", "sh-fallback", "sh-port", "mh-fallback", "mh-port")
"""Flags of schedulers, by ipvsadm's names."""

CHECK_TYPES = ("tcp", "http", "https", "udp", "script")
FAILURE_ACTIONS = ("remove", "quiesce")

DEFAULT_SCHEDULER = "wlc"
DEFAULT_TYPE = "tcp"
DEFAULT_FORWARDER = "g"

DRAIN_SECONDS = 30
"""Default time for which a removed server keeps its connections."""

LOOPBACK = "127.0.0.1"
"""Where apps listen, whatever the family of the service."""

_IPV4_ID = re.compile(r"\d{1,3}(_\d{1,3}){3}\Z")


class Check(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A health check for the servers of a load balancer service.

    :ivar type: ``tcp`` connects, ``http`` and ``https`` fetch ``path``, ``udp`` sends a datagram,
        ``script`` runs a command.
    :ivar interval: seconds between two probes of a server.
    :ivar timeout: seconds after which a probe has failed.
    :ivar retries: consecutive failures, after the first, before a server is down.
    :ivar rise: consecutive successes before a server is up again.
    :ivar port: the port to probe; 0 is the server's own.
    :ivar send: what ``tcp`` and ``udp`` send; see :func:`wire_bytes`.
    :ivar expect: text that the response must contain.
    :ivar path: path for ``http``.
    :ivar host: Host header for ``http``; by default the server's address.
    :ivar status: lowest and highest status of ``http`` that count as alive.
    :ivar script: the command and its arguments; exit status 0 is alive.
    :ivar on_failure: ``remove`` removes a dead server, ``quiesce`` sets its weight to 0, so that
        its connections remain.
    """

    type: str = "tcp"
    interval: float = 5.0
    timeout: float = 3.0
    retries: int = 1
    rise: int = 1
    port: int = 0
    path: str = "/"
    host: str = ""
    status: tuple[int, int] = (200, 399)
    send: str = ""
    expect: str = ""
    script: tuple[str, ...] = ()
    on_failure: str = "remove"


class Server(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A backend of a load balancer service: a host and port, or one of ood's apps.

    :ivar app: the app's name; its address is looked up when it is needed, and ``host`` and ``port``
        are empty in the configuration.
    :ivar forwarder: ``g`` gatewaying, ``i`` ipip, ``m`` masquerading, ``r`` relaying.
    :ivar weight: its share; with 0 it keeps its connections and gets no new ones.
    :ivar upper_threshold: number of connections at which it gets no more; 0 is no limit.
    :ivar lower_threshold: number below which it gets new ones again; 0 is three quarters of the
        upper one.
    """

    host: str = ""
    port: int = 0
    app: str = ""
    forwarder: str = DEFAULT_FORWARDER
    weight: int = 1
    upper_threshold: int = 0
    lower_threshold: int = 0

    @property
    def id(self) -> str:
        return f"app-{self.app}" if self.app else f"{host_id(self.host)}-{self.port}"

    def document(self) -> dict[str, object]:
        """Return the JSON object for the API."""
        fields = msgspec.structs.asdict(self)
        if not self.app:
            del fields["app"]
        return {"id": self.id, **fields}

    def at(self, host: str, port: int) -> Server:
        """Return this app server with its current address."""
        return msgspec.structs.replace(self, host=host, port=port)


class Service(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A load balancer service: an address and port (or firewall mark), and its servers.

    :ivar persistence: seconds for which a client stays with its server; 0 is off.
    :ivar netmask: clients in the same network count as one: a mask for IPv4 (empty is
        ``255.255.255.255``), a prefix length for IPv6 (empty is ``128``).
    :ivar mark: the firewall mark of a ``fwmark`` service.
    :ivar flags: names of :data:`FLAGS`.
    :ivar drain: seconds for which a removed server may keep its connections.
    :ivar check: the servers' health check, if any.
    :ivar proxy_protocol: version of the PROXY protocol for connections to servers; 0 is off.
    """

    host: str
    port: int
    type: str = DEFAULT_TYPE
    scheduler: str = DEFAULT_SCHEDULER
    persistence: int = 0
    netmask: str = ""
    servers: tuple[Server, ...] = ()
    mark: int = 0
    flags: tuple[str, ...] = ()
    drain: int = DRAIN_SECONDS
    check: Check | None = None
    proxy_protocol: int = 0

    @property
    def id(self) -> str:
        if self.type == "fwmark":
            return f"fwmark{'' if self.family == 4 else 6}-{self.mark}"
        return f"{self.type}-{host_id(self.host)}-{self.port}"

    @property
    def family(self) -> int:
        """Return 4 or 6."""
        return 6 if ":" in self.host else 4

    def server(self, server_id: str) -> Server | None:
        return next((server for server in self.servers if server.id == server_id), None)

    def resolved(self, port_of: Callable[[str], int | None]) -> Service:
        """Return this service with its apps' current addresses, omitting apps that aren't running.

        :param port_of: returns the loopback port of an app that runs.
        """
        if not any(server.app for server in self.servers):
            return self
        servers = []
        for server in self.servers:
            port = port_of(server.app) if server.app else None
            if not server.app:
                servers.append(server)
            elif port is not None:
                servers.append(server.at(LOOPBACK, port))
        return self.with_servers(tuple(servers))

    def with_servers(self, servers: tuple[Server, ...]) -> Service:
        return msgspec.structs.replace(self, servers=servers)

    def with_forwarder(self, forwarder: str) -> Service:
        """Return this service with ``forwarder`` set on each server that accepts any forwarder.

        A server with another port is masqueraded if ``forwarder`` can't change ports.
        """
        servers = []
        for server in self.servers:
            if server.forwarder == ANY_FORWARDER:
                moved = not self.mark and server.port != self.port
                found = "m" if moved and forwarder in FIXED_PORT else forwarder
                server = msgspec.structs.replace(server, forwarder=found)  # noqa: PLW2901
            servers.append(server)
        return self.with_servers(tuple(servers))

    def document(self) -> dict[str, object]:
        """Return the JSON object for the API.

        Optional fields are only included if they were set.
        """
        answer: dict[str, object] = {
            "id": self.id,
            "host": self.host,
            "port": self.port,
            "type": self.type,
            "scheduler": self.scheduler,
            "persistence": self.persistence,
            "netmask": self.netmask,
            "servers": [server.document() for server in self.servers],
        }
        if self.mark:
            answer["mark"] = self.mark
        if self.flags:
            answer["flags"] = list(self.flags)
        if self.drain != DRAIN_SECONDS:
            answer["drain"] = self.drain
        if self.check is not None:
            answer["check"] = msgspec.to_builtins(self.check)
        if self.proxy_protocol:
            answer["proxy_protocol"] = self.proxy_protocol
        return answer


_ESCAPES = {"r": b"\r", "n": b"\n", "t": b"\t", "\\": b"\\"}
_ESCAPED = re.compile(r"\\(?:x([0-9A-Fa-f]{2})|([rnt\\]))|([^\\]+)")


def wire_bytes(text: str) -> bytes:
    r"""Decode a check's text to bytes: ``\xNN`` is a byte; ``\r``, ``\n``, ``\t`` are as in C.

    :raises ValueError: the text has an invalid escape.
    """
    parts = []
    end = 0
    for match in _ESCAPED.finditer(text):
        if match.start() != end:
            break
        number, letter, plain = match.groups()
        parts.append(
            bytes([int(number, 16)]) if number else _ESCAPES[letter] if letter else plain.encode()
        )
        end = match.end()
    if end != len(text):
        raise ValueError(r"a backslash must begin \xNN, \r, \n, \t or \\")
    return b"".join(parts)


def parse_ip(host: str) -> IPv4Address | IPv6Address | None:
    """Parse an address; return None if it is invalid or unusable."""
    try:
        parsed = ip_address(host)
    except ValueError:
        return None
    if isinstance(parsed, IPv6Address) and (parsed.scope_id or parsed.ipv4_mapped):
        return None
    return parsed


def normalize_ip(host: str) -> str:
    """Return an address in its shortest form, as in ids; return other text unchanged."""
    return str(parse_ip(host) or host)


def pack_ip(host: str) -> bytes:
    """Return a valid host's address as 4 or 16 bytes."""
    return ip_address(host).packed


def host_id(host: str) -> str:
    """Return an IP address as it appears in balancer IDs, with underscores as separators."""
    return host.replace(".", "_").replace(":", "_")


def host_of_id(text: str) -> str | None:
    """Return the IP address that :func:`host_id` encoded; None if ``text`` is invalid."""
    host = text.replace("_", "." if _IPV4_ID.match(text) else ":")
    parsed = parse_ip(host)
    return host if parsed is not None and str(parsed) == host else None


def is_service_id(text: str) -> bool:
    """Whether ``text`` has the format of a service's id."""
    kind, _, rest = text.partition("-")
    if kind in {"fwmark", "fwmark6"}:
        return rest.isdecimal()
    host, _, port = rest.rpartition("-")
    return kind in TYPES and port.isdecimal() and host_of_id(host) is not None
