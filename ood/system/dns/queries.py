"""DNS queries. They block, so only commands and helper programs import this module."""

from __future__ import annotations

import socket
import threading
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress

import dns.flags
import dns.message
import dns.query
import dns.rdatatype
import dns.resolver
from dns.exception import DNSException

from ood.system.dns.request import Addresses, AddressQuery

QUERY_SECONDS = 3.0
"""Time after which a name server's address counts as unreachable."""
THREADS_MAX = 32
"""Concurrent lookups: a thousand names take a few seconds."""
SERVERS_MAX = 2
"""Name servers to try for an address: if two are silent, a firewall blocks them all."""
ADDRESS_KINDS = ("A", "AAAA")
OWN_HOST_NAME = "127.0.1.1"
"""The address of the server's own name in Debian's ``/etc/hosts``."""


def resolve(name: str, kind: str) -> list[str]:
    """Return a name's records of one type, from the system's resolver."""
    try:
        return [each.to_text().rstrip(".").lower() for each in dns.resolver.resolve(name, kind)]
    except (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer):
        return []


def ask_authority(server: str, name: str, kind: str) -> dns.message.Message | None:
    """Return a name server's reply; None if it gives no authoritative one."""
    addresses = []
    for address_kind in ADDRESS_KINDS:
        with suppress(DNSException):
            addresses += resolve(server, address_kind)
    query = dns.message.make_query(name, kind, flags=0)
    port = dns.resolver.get_default_resolver().port
    for address in addresses:
        with suppress(DNSException, OSError, EOFError):
            reply, _ = dns.query.udp_with_fallback(query, address, QUERY_SECONDS, port)
            if reply.flags & dns.flags.AA:
                return reply
    return None


def _published(name: str, kind: str, servers: Iterable[str]) -> list[str]:
    reply = next(filter(None, (ask_authority(server, name, kind) for server in servers)), None)
    if reply is None:
        raise TimeoutError
    wanted = dns.rdatatype.from_text(kind)
    found = [each.to_text() for rows in reply.answer if rows.rdtype == wanted for each in rows]
    aliases = [rows[0].to_text() for rows in reply.answer if rows.rdtype == dns.rdatatype.CNAME]
    if aliases and not found:  # an alias of a name in another zone
        return resolve(aliases[-1], kind)
    return found


def _look_up(name: str, found: Addresses, *, uses_hosts_file: bool) -> None:
    """Store ever better answers, because the time may run out.

    The domain's own servers are best: a resolver caches old answers, and may add ``/etc/hosts``.
    """
    with suppress(DNSException, OSError):
        found[name] = [address for kind in ADDRESS_KINDS for address in resolve(name, kind)]
        zone = dns.resolver.zone_for_name(name).to_text()
        servers = sorted(resolve(zone, "NS"))[:SERVERS_MAX]
        published = [each for kind in ADDRESS_KINDS for each in _published(name, kind, servers)]
        found[name] = published or [each for each in found[name] or () if each != OWN_HOST_NAME]
    if found[name] is None and uses_hosts_file:
        with suppress(OSError, UnicodeError):
            found[name] = [*{str(entry[4][0]) for entry in socket.getaddrinfo(name, None)}]


def main(request: AddressQuery) -> Addresses:
    """Look up names concurrently."""
    if request.server:
        host, _, port = request.server.partition(":")
        resolver = dns.resolver.default_resolver = dns.resolver.Resolver(configure=False)
        resolver.port, resolver.nameservers = int(port), [host]
    found: Addresses = dict.fromkeys(request.names)
    waiting = deque(found)

    def work() -> None:
        with suppress(IndexError):
            while True:
                _look_up(waiting.popleft(), found, uses_hosts_file=not request.server)

    count = min(len(found), THREADS_MAX)
    threads = [threading.Thread(target=work, daemon=True) for _ in range(count)]
    for thread in threads:
        thread.start()
    end = time.monotonic() + request.seconds
    for thread in threads:
        thread.join(max(end - time.monotonic(), 0))
    waiting.clear()
    return dict(found)
