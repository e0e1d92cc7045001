"""Finds the sites of nginx that lead to an app, and the files that a configuration names."""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Collection, Iterator, Sequence

from ood.cli.takeover.nginx.core.directives import Directive, Scope, location_pattern, servers_of
from ood.cli.takeover.nginx.core.forwarding import forwarded_ports, is_domain, server_names
from ood.cli.takeover.nginx.core.vocabulary import (
    HARMLESS_VALUES,
    INERT,
    TUNING,
    is_for_challenges,
)
from ood.model.values.hostnames import matching_domain
from ood.store.surroundings import Front

_IRRELEVANT = TUNING | {"ssl_certificate", "ssl_certificate_key", "types", "default_type", "gzip"}
"""These have no say in who gets what."""
_UNRESTRICTING = INERT | {
    *("server_name", "root", "index", "expires", "add_header", "limit_req_zone"),
    *("client_max_body_size", "proxy_read_timeout"),
}
_PUBLIC_LISTEN = re.compile(r"(?:(?:\*|0\.0\.0\.0|\[::\]):)?(?:80|443)")
_WHOLE_APP = re.compile(r"https?://[^/$]+/?")
_USUAL_HEADER = re.compile(r"host|upgrade|connection|x-real-ip|x-nginx-proxy|x-forwarded-\w+")
_NAMES_FILE = re.compile(r"(?:\w+_)?ssl_\w+|\w+_file|geoip\w+|js_import")
_WRITES_FILE = re.compile(r"(?:access|error)_log|\w+_(?:cache|temp)_path")


def servers_for(
    config: Directive, ports: Collection[int], hosts: Collection[str], shared: Collection[int]
) -> list[Scope]:
    """Return the servers that may pass requests on to an app.

    :param ports: the app's own; ``hosts`` are its domains.
    :param shared: the ports on which ood finds the app by its domain.
    """

    def may_lead_there(server: Scope) -> bool:
        names, targets = server_names(server), {*forwarded_ports(server)}
        has_its_name = any(matching_domain(host, names) for host in hosts)
        takes_any_name = not all(map(is_domain, names or [""])) or any(
            {"default_server", "default"} & {*line.args} for line in server.own.find("listen")
        )
        forwards = any(line.name == "proxy_pass" for line in server.own.walk())
        return bool(
            targets.intersection(ports)
            or (has_its_name and forwards)
            or (hosts and takes_any_name and targets.intersection(shared))
        )

    return [*filter(may_lead_there, servers_of(config))]


def front_of(servers: Sequence[Scope]) -> Front | None:
    """Describe the servers that lead to an app, if there are any."""
    if not servers:
        return None
    rules = sorted(ascii([*_relevant(_lines_of(server))]) for server in servers)
    return Front(
        has_rules=not all(map(_only_forwards, servers)),
        digest=hashlib.sha256(ascii(rules).encode()).hexdigest(),
    )


def _lines_of(server: Scope) -> list[Directive]:
    """Return a server's directives, and those for all servers."""
    http = server.blocks[0].block
    return [*(line for line in http if line.name not in {"server", "upstream"}), *server.own.block]


def _relevant(lines: Sequence[Directive]) -> Iterator[object]:
    for line in lines:
        if line.name not in _IRRELEVANT:
            yield line.name, line.args, [*_relevant(line.block)]


def _only_forwards(server: Scope) -> bool:
    has_whole_app = any(location_pattern(scope.own) == ("", "/") for scope in server.locations())
    targets = {line.value for line in server.own.walk() if line.name == "proxy_pass"}
    return has_whole_app and len(targets) == 1 and all(map(_restricts_nothing, _lines_of(server)))


def _restricts_nothing(line: Directive) -> bool:
    if line.name == "location" and not is_for_challenges(line):
        is_whole = any(_WHOLE_APP.fullmatch(inner.value) for inner in line.find("proxy_pass"))
        return is_whole and all(map(_restricts_nothing, line.block))
    if line.name == "listen":
        return _PUBLIC_LISTEN.fullmatch(line.value) is not None
    if line.name == "proxy_set_header":
        return _USUAL_HEADER.fullmatch(line.value.lower()) is not None
    return line.name in _IRRELEVANT | _UNRESTRICTING | {
        "location",
        "proxy_pass",
    } or line.value.lower() in HARMLESS_VALUES.get(line.name, ())


def listening_ports(config: Directive) -> set[int]:
    lines = (line for server in servers_of(config) for line in server.own.find("listen"))
    ports = (line.value.rpartition(":")[2] for line in lines)
    return {int(port) for port in ports if port.isdecimal()}


def named_files(config: Directive) -> Iterator[tuple[Directive, str]]:
    """Yield the arguments that may be files which nginx reads, as absolute paths."""
    for line in config.walk():
        if _NAMES_FILE.fullmatch(line.name) and line.args:
            yield line, posixpath.join(posixpath.dirname(config.file), line.args[-1])


def needed_directories(config: Directive) -> Iterator[tuple[Directive, str]]:
    """Yield the directories of logs and caches, without which nginx doesn't start."""
    for line in config.walk():
        if _WRITES_FILE.fullmatch(line.name) and line.value.startswith("/"):
            yield line, posixpath.dirname(line.value.rstrip("/"))
