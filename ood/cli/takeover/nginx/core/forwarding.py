"""Finds what nginx does for a local port, in any configuration."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass

from ood.cli.takeover.nginx.core.directives import Directive, Scope, location_pattern, servers_of

_LOCAL = re.compile(r"(?:localhost|127\.\d+\.\d+\.\d+|0\.0\.0\.0|\[::1?\]):(\d{1,5})")
_URL = re.compile(r"https?://([^/$]+)")
_DOMAIN = re.compile(r"(?:\*\.)?(?:[a-z0-9_-]+\.)+[a-z][a-z0-9-]*")


@dataclass(frozen=True)
class Forwarding:
    """The sites of nginx that forward requests to one port.

    :ivar domains: the names of those for which the port is the main one. A name has one main port.
    :ivar directories: the directories and single files that any of these sites serves.
    :ivar connect_seconds: their shortest ``proxy_connect_timeout``, up to its default.
    """

    domains: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()
    connect_seconds: float = 60


def forwarding_by_port(config: Directive) -> dict[int, Forwarding]:
    found: dict[int, Forwarding] = {}
    for server in servers_of(config):
        taken = {domain for known in found.values() for domain in known.domains}
        domains = [name for name in server_names(server) if is_domain(name) and name not in taken]
        for port in forwarded_ports(server):
            known = found.get(port, Forwarding())
            served = (path for _, path in served_paths(server))
            directories = dict.fromkeys((*known.directories, *served))
            seconds = min([known.connect_seconds, *_connect_seconds(server)])
            found[port] = Forwarding((*known.domains, *domains), tuple(directories), seconds)
            domains = []
    return found


def server_names(server: Scope) -> list[str]:
    """Return a server's names, with ``.example.com`` spelled out as two."""
    names = (name.lower() for line in server.own.find("server_name") for name in line.args)
    spelled = ((name[1:], f"*{name}") if name.startswith(".") else (name,) for name in names)
    return list(dict.fromkeys(name for group in spelled for name in group))


def is_domain(name: str) -> bool:
    return _DOMAIN.fullmatch(name) is not None


def local_port(address: str) -> int | None:
    found = _LOCAL.fullmatch(address)
    return int(found[1]) if found else None


def upstream_named(scope: Scope, name: str) -> Directive | None:
    return next((group for group in scope.blocks[0].find("upstream") if group.value == name), None)


def forwarded_ports(server: Scope) -> Iterator[int]:
    """Yield the local ports that a server forwards to, beginning with the shortest path's."""

    def depth(scope: Scope) -> int:
        modifier, pattern = location_pattern(scope.own)
        return 2 if modifier == "@" else len(pattern)

    for scope in sorted(server.locations(), key=depth):
        for line in scope.own.walk():
            if line.name == "proxy_pass" and (url := _URL.match(line.value)):
                group = upstream_named(scope, url[1])
                addresses = [peer.value for peer in group.find("server")] if group else [url[1]]
                yield from filter(None, map(local_port, addresses))


def _connect_seconds(server: Scope) -> Iterator[float]:
    for scope in server.locations():
        timeout = re.fullmatch(r"(\d+)(ms|s|)", scope.value("proxy_connect_timeout"))
        if timeout and scope.own.find("proxy_pass"):
            yield int(timeout[1]) / (1000 if timeout[2] == "ms" else 1)


def served_paths(server: Scope) -> Iterator[tuple[Directive, str]]:
    """Yield the directories and single files that a server serves, each with its directive."""
    scopes = [(scope, *location_pattern(scope.own)) for scope in server.locations()]
    if not any(pattern == "/" and modifier != "=" for _, modifier, pattern in scopes):
        scopes.append((server, "", "/"))
    for scope, modifier, pattern in scopes:
        base = scope.last("root", "alias")
        is_closed = [line.args for line in scope.inherited("allow", "deny")] == [("all",)] and bool(
            scope.own.find("deny")
        )
        if base is None or is_closed or scope.own.find("proxy_pass", "return", "fastcgi_pass"):
            continue
        path, variable, _ = base.value.partition("$")
        if base.name == "root" and modifier in {"", "^~", "="} and not variable:
            path += pattern
        if variable or (modifier == "=" and scope.own.find("try_files")):
            path = posixpath.dirname(path)
        if path.startswith("/"):
            yield base, posixpath.normpath(path)
