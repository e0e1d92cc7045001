"""Tells whose request it is, and which requests never wait."""

from __future__ import annotations

from ood.model.http.urlpath import is_below, read_target
from ood.net.health_probes import is_monitoring_request
from ood.proxy.core.assets.names import ASSET_TARGET
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Request
from ood.proxy.core.route import is_forwarded
from ood.proxy.core.rules.forwarded import real_peer
from ood.proxy.core.rules.networks import NetworkTable
from ood.proxy.httpspolicy import ACME_PREFIX
from ood.traffic.routes.clients import client_name, crawler_name
from ood.traffic.traffic import user_agent

_LOCALHOST = frozenset(("127.0.0.1", "::ffff:127.0.0.1", "::1"))
_READS = (b"GET", b"HEAD")
_NO_PROXIES = NetworkTable(())


def crawler_of(request: Request) -> str:
    """Return the crawler's name, if any. The list also has webhooks and uptime monitors."""
    agent = user_agent(request.fields)
    name = crawler_name(agent) if request.method in _READS and agent not in ("", "ood") else ""
    is_monitor = name and is_monitoring_request(request.method, b"", request.fields, None)
    return "" if is_monitor else name


def address_of(request: Request, peer: Peer) -> str:
    """Return the client's address or IPv6 network, also behind a web server on this machine."""
    if peer.address in _LOCALHOST:
        peer = real_peer(peer, request.fields, _NO_PROXIES)
    return client_name(peer.address)


def is_named(request: Request, prefixes: tuple[bytes, ...]) -> bool:
    """Whether a request's path is one of ``prefixes``, or below one."""
    try:
        path = read_target(request.target).exact
    except ValueError:
        return False
    return any(is_below(path, prefix) for prefix in prefixes)


def is_exempt(request: Request, address: str, *, is_fixed: bool) -> bool:
    """Whether a request neither waits nor counts.

    A local one may come from the app itself, which would then wait for its own queue. A fixed
    limit exempts only ood's own checks.
    """
    is_local = address in _LOCALHOST
    if is_local and user_agent(request.fields) == "ood":
        return True
    if is_fixed:
        return False
    if request.upgrade or request.grpc:
        return True
    if is_local and not (is_forwarded(request.fields) or crawler_of(request)):
        return True
    path = request.target.partition(b"?")[0]
    return request.method in _READS and (
        path == b"/robots.txt" or path.startswith(ACME_PREFIX) or bool(ASSET_TARGET.match(path))
    )
