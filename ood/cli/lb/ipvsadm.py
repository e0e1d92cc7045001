"""Parses the output of ``ipvsadm-save``."""

from __future__ import annotations

import re
import shlex
import socket
from collections.abc import Iterator

from ood.cli.lb.service_import import Fields, ImportedServices

_LONG = {
    "--add-service": "-A",
    "--add-server": "-a",
    "--tcp-service": "-t",
    "--udp-service": "-u",
    "--fwmark-service": "-f",
    "--scheduler": "-s",
    "--persistent": "-p",
    "--netmask": "-M",
    "--sched-flags": "-b",
    "--real-server": "-r",
    "--gatewaying": "-g",
    "--ipip": "-i",
    "--masquerading": "-m",
    "--weight": "-w",
    "--u-threshold": "-x",
    "--l-threshold": "-y",
    "--ops": "-o",
    "--ipv6": "-6",
}
_WITH_VALUE = frozenset(
    {"-t", "-u", "-f", "-s", "-M", "-b", "-r", "-w", "-x", "-y", "--tun-type", "--sctp-service"}
)
_WITHOUT_VALUE = frozenset({"-A", "-a", "-g", "-i", "-m", "-o", "-6"})
_KINDS = {"-t": "tcp", "-u": "udp", "-f": "fwmark"}
_FORWARDERS = {"-g": "g", "-i": "i", "-m": "m"}
_PERSISTENCE_SECONDS = 360
"""ipvsadm's value for ``-p`` without an argument."""
_COMMAND = re.compile(r"^\s*(?:ipvsadm\s+)?(?:-A|--add-service)\s", re.MULTILINE)
_HOST_AND_PORT = re.compile(r"(?:\[([^]]+)\]|([^:]+))(?::([^:]+))?")


def is_ipvsadm(text: str) -> bool:
    """Whether ``text`` consists of ipvsadm's command lines."""
    return _COMMAND.search(text) is not None


def read_ipvsadm(text: str) -> ImportedServices:
    """Parse the output of ``ipvsadm-save`` into balancer services, noting skipped lines."""
    imported = ImportedServices()
    services: dict[tuple[str, str], tuple[int, Fields]] = {}
    for number, line in enumerate(text.splitlines(), 1):
        try:
            words = shlex.split(line, comments=True)
            if words:
                _add_entry(dict(_options(words)), number, services)
        except ValueError as error:
            imported.note(number, f"skipped: {error}")
    for number, service in services.values():
        imported.add(number, service)
    return imported


def _options(words: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the options of a command line with their values."""
    rest = iter(words[1:] if words[0] == "ipvsadm" else words)
    word = next(rest, None)
    while word is not None:
        name, _, value = word.partition("=") if word[:2] == "--" else (word, "", "")
        name = _LONG.get(name, name)
        word = next(rest, None)
        if name == "-p":
            if not value and word is not None and word.isdecimal():
                value, word = word, next(rest, None)
            yield name, value or str(_PERSISTENCE_SECONDS)
        elif name in _WITH_VALUE:
            if not value:
                value, word = word or "", next(rest, None)
            yield name, value
        elif name in _WITHOUT_VALUE:
            yield name, ""
        else:
            raise ValueError(f"{name} is not supported")


def _add_entry(
    options: dict[str, str], number: int, services: dict[tuple[str, str], tuple[int, Fields]]
) -> None:
    """Add the service or server that the options describe.

    :raises ValueError: ood doesn't support the entry.
    """
    names = [(kind, options[name]) for name, kind in _KINDS.items() if name in options]
    if "--sctp-service" in options or not names:
        raise ValueError("only TCP, UDP and firewall marks are supported")
    if "-A" in options:
        services[names[0]] = number, _service(*names[0], options)
    elif "-a" not in options:
        raise ValueError("it adds no service or server")
    elif names[0] not in services:
        raise ValueError("its service was skipped")
    else:
        _, service = services[names[0]]
        service["servers"].append(_server(service, options))


def _service(kind: str, where: str, options: dict[str, str]) -> Fields:
    service: Fields = {"type": kind, "servers": []}
    if kind == "fwmark":
        service |= {"mark": int(where), "host": "::" if "-6" in options else "0.0.0.0"}  # noqa: S104
    else:
        service["host"], service["port"] = _host_and_port(where, kind)
        if not service["port"]:
            raise ValueError("a service needs a port; for all ports use a firewall mark")
    for name, key in (("-s", "scheduler"), ("-M", "netmask")):
        if name in options:
            service[key] = options[name]
    if "-p" in options:
        service["persistence"] = int(options["-p"])
    flags = [flag for flag in options.get("-b", "").split(",") if flag]
    flags += ["one-packet"] if "-o" in options else []
    return {**service, "flags": flags} if flags else service


def _server(service: Fields, options: dict[str, str]) -> Fields:
    if options.get("--tun-type", "ipip") != "ipip":
        raise ValueError(f"tunnels of type {options['--tun-type']} are not supported")
    host, port = _host_and_port(options.get("-r", ""), service["type"])
    forwarder = next((word for name, word in _FORWARDERS.items() if name in options), "g")
    server: Fields = {"host": host, "port": port or service.get("port", 0), "forwarder": forwarder}
    for name, key in (("-w", "weight"), ("-x", "upper_threshold"), ("-y", "lower_threshold")):
        if name in options:
            server[key] = int(options[name])
    return server


def _host_and_port(text: str, protocol: str) -> tuple[str, int]:
    """Parse an address and its port, which may be a name without ``-n``."""
    match = _HOST_AND_PORT.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not an address and port")
    port = match[3] or "0"
    if not port.isdecimal():
        try:
            port = str(socket.getservbyname(port, protocol))
        except OSError:
            raise ValueError(f"unknown port {port}: use ipvsadm-save -n") from None
    return match[1] or match[2], int(port)
