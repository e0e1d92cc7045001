"""The load balancer's services in the file. As in its API, ood chooses an omitted forwarder."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from ood.model.schema.services import ParseOptions, read_services
from ood.model.server_file import SERVICES
from ood.model.services import ANY_FORWARDER, Server, Service
from ood.model.settings_history import as_json


def plain_services(services: Iterable[Service]) -> list[dict[str, Any]]:
    def plain(server: Server) -> dict[str, Any]:
        return {**as_json(server), "forwarder": server.forwarder}

    return [{**as_json(each), "servers": [*map(plain, each.servers)]} for each in services]


def parse_services(given: object, stored: Sequence[Service]) -> tuple[Service, ...]:
    """Parse services; a server without a forwarder keeps the one that it has."""
    chosen = {(each.id, server.id): server.forwarder for each in stored for server in each.servers}

    def completed(service: Service, server: Server) -> Server:
        forwarder = chosen.get((service.id, server.id), ANY_FORWARDER)
        return replace(server, forwarder=forwarder) if server.forwarder == ANY_FORWARDER else server

    return tuple(
        replace(service, servers=tuple(completed(service, server) for server in service.servers))
        for service in read_services(given, SERVICES, ParseOptions(forwarder=ANY_FORWARDER))
    )
