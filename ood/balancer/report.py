"""The balancer's state as text, statistics and metrics."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from ipaddress import ip_address
from typing import Any, NamedTuple

from ood.balancer.core.plan import (
    AddServer,
    AddService,
    EditServer,
    EditService,
    RemoveServer,
    RemoveService,
    ServerRef,
    Step,
)
from ood.balancer.core.state import (
    PROTOCOLS,
    Actual,
    ActualServer,
    TrafficCounts,
    VirtualKey,
    server_key,
    server_settings,
    virtual_key,
)
from ood.interfaces import Metric
from ood.model.monitoring.health import HealthState
from ood.model.services import Server, Service

_PROTOCOL_NAMES = {number: name for name, number in PROTOCOLS.items()}


def _host_and_port(address: bytes, port: int) -> str:
    host = str(ip_address(address))
    return f"[{host}]:{port}" if len(address) == 16 else f"{host}:{port}"


def describe_service(key: VirtualKey) -> str:
    """Return a load balancer service's name for messages, such as ``tcp 10.0.0.1:80``."""
    if key.mark:
        return f"firewall mark {key.mark}"
    protocol = _PROTOCOL_NAMES.get(key.protocol, str(key.protocol))
    return f"{protocol} {_host_and_port(key.address, key.port)}"


def describe_step(step: Step) -> str:
    """Describe a change to the load balancer, for logs and errors."""
    service = describe_service(step.service)
    match step:
        case AddService(_, settings):
            return f"add {service} ({settings.scheduler})"
        case EditService(_, settings):
            return f"change {service} ({settings.scheduler})"
        case RemoveService():
            return f"remove {service}"
        case AddServer(_, server, server_settings):
            return f"add {_host_and_port(*server)} (weight {server_settings.weight}) to {service}"
        case EditServer(_, server, server_settings):
            return (
                f"change {_host_and_port(*server)} (weight {server_settings.weight}) of {service}"
            )
        case RemoveServer(_, server):
            return f"remove {_host_and_port(*server)} from {service}"


def service_statistics(
    services: tuple[Service, ...],
    actual: Actual,
    health: Callable[[str, str], HealthState | None],
) -> dict[str, dict[str, object]]:
    """Return load balancer statistics by service id; each has its ``servers`` by id."""
    answer: dict[str, dict[str, object]] = {}
    for service in services:
        existing = actual.get(virtual_key(service))
        servers = {
            server.id: _server_statistics(
                server,
                existing.servers.get(server_key(server)) if existing else None,
                health(service.id, server.id),
            )
            for server in service.servers
        }
        traffic = existing.traffic if existing else TrafficCounts()
        answer[service.id] = {
            "applied": existing is not None,
            **traffic._asdict(),
            "servers": servers,
        }
    return answer


class DrainingServer(NamedTuple):
    """A removed backend server whose open connections are still allowed to finish.

    :ivar service: id of its service, which may have been removed, too.
    :ivar server: its id, made of its address.
    :ivar connections: remaining active connections, or UDP flows.
    :ivar seconds_left: time after which they are closed.
    """

    service: str
    server: str
    connections: int
    seconds_left: int


def draining_servers(
    draining: Mapping[ServerRef, float], actual: Actual, now: float
) -> list[DrainingServer]:
    """Return the backend servers being drained, with their remaining connections and time.

    :param draining: servers with the time until which they may keep their connections.
    """
    found = []
    for (key, server), deadline in draining.items():
        existing = actual[key].servers.get(server) if key in actual else None
        if existing is not None:
            counts = existing.counts
            left = counts.inactive if key.protocol == PROTOCOLS["udp"] else counts.active
            server_id = Server(host=str(ip_address(server.address)), port=server.port).id
            seconds = max(0, math.ceil(deadline - now))
            found.append(DrainingServer(_service_id(key), server_id, left, seconds))
    return found


def _service_id(key: VirtualKey) -> str:
    if key.mark:
        host = "::" if key.family == 6 else "0.0.0.0"  # noqa: S104 - the family, not an address
        return Service(host=host, port=0, type="fwmark", mark=key.mark).id
    host = str(ip_address(key.address))
    return Service(host=host, port=key.port, type=_PROTOCOL_NAMES[key.protocol]).id


_MEASURED = {
    "connections": "Connections opened.",
    "packets_in": "Packets from clients.",
    "packets_out": "Packets to clients.",
    "bytes_in": "Bytes from clients.",
    "bytes_out": "Bytes to clients.",
}


def service_metrics(statistics: Mapping[str, Mapping[str, Any]]) -> list[Metric]:
    """Convert the load balancer's statistics to metrics for each service and server."""
    metrics = []
    for service, of_service in statistics.items():
        rows = [("service", of_service, {"service": service})]
        servers: Mapping[str, Mapping[str, Any]] = of_service["servers"]
        rows += [
            ("server", numbers, {"service": service, "server": server})
            for server, numbers in servers.items()
        ]
        for kind, numbers, labels in rows:
            metrics += [
                Metric(f"ood_l4_{kind}_{key}", doc, numbers[key], labels, total=True)
                for key, doc in _MEASURED.items()
            ]
        metrics += [
            Metric("ood_l4_server_weight", "Weight in use.", numbers["weight_in_use"], labels)
            for kind, numbers, labels in rows
            if kind == "server"
        ]
    return metrics


def _server_statistics(
    server: Server, existing: ActualServer | None, health: HealthState | None
) -> dict[str, object]:
    numbers = existing or ActualServer(server_settings(server, quiesced=True))
    answer: dict[str, object] = {
        "applied": existing is not None,
        "weight_in_use": numbers.settings.weight,
        **numbers.counts._asdict(),
        **numbers.traffic._asdict(),
    }
    if health is not None:
        answer["up"] = health.up
        answer["check"] = "ok" if health.passed_last_check else health.reason
    return answer
