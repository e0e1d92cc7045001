"""Tells what this server's nginx does for ood's apps; blocks on the disk."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

import psutil

from ood.cli.takeover.nginx import config
from ood.cli.takeover.nginx.core.directives import Directive, Scope
from ood.cli.takeover.nginx.core.fronts import front_of, listening_ports, servers_for
from ood.errors import ConflictError
from ood.model.access.route_changes import has_public_name
from ood.model.document import App, Settings
from ood.store.surroundings import Front


@dataclass(frozen=True)
class Nginx:
    """A configuration that is in use.

    :ivar files: those that it consists of, each with the file that includes it.
    :ivar shared: ood's ports for all apps.
    """

    config: Directive
    files: Collection[tuple[str, str]]
    shared: Collection[int]

    def servers_for(self, name: str, app: App, ports: Collection[int] = ()) -> list[Scope]:
        """Return the servers that may pass requests on to an app.

        :param ports: those that the app binds itself.
        """
        hosts = [host for host in app.hosts(name) if not host.endswith(".localhost")]
        return servers_for(self.config, {app.port, *ports}, hosts, self.shared)


def find_nginx(settings: Settings) -> Nginx | None:
    """Return nginx's configuration, unless there is none, or ood has its ports.

    :raises ConflictError: it is unreadable. The message may quote a password.
    """
    if not os.path.exists(config.MAIN_FILE):
        return None
    files: list[tuple[str, str]] = []
    found, ports = config.read_config(config.MAIN_FILE, files), settings.ports(root=True)
    is_displaced = settings.listen != "loopback" and listening_ports(found).intersection(ports)
    return None if is_displaced else Nginx(found, files, ports)


def has_front(name: str, app: App, saved: Front, settings: Settings, service: int) -> bool:
    """Whether an app has the sites that it had elsewhere, and nobody gets around their rules.

    :param service: the process with ood's sockets, which follow ``settings`` only after a restart.
    """
    is_public = settings.listen != "loopback" or _listens_publicly(service, settings)
    if is_public and saved.has_rules and has_public_name(name, app):
        return False
    with suppress(ConflictError):
        nginx = find_nginx(settings)
        if nginx is not None and (present := front_of(nginx.servers_for(name, app))):
            return present.digest == saved.digest if saved.digest else present.has_rules
    return False


def _listens_publicly(service: int, settings: Settings) -> bool:
    ports = {*settings.ports(root=True), *Settings().ports(root=True)}
    return any(
        row.laddr.port in ports and not ip_address(row.laddr.ip).is_loopback
        for row in psutil.Process(service).net_connections("tcp")
        if row.status == psutil.CONN_LISTEN
    )
