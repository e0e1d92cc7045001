"""The commands that put ood behind a web server that has its ports, or in front of nginx."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Container, Iterator
from itertools import count
from pathlib import Path
from shlex import quote

from ood.api.types import LOOPBACK
from ood.common.paths import SYSTEM_HOME
from ood.model.document import Settings

SPARE_PORTS = (8080, 8443)
"""The first ports to try for the server that goes behind the other."""
BEHIND_OOD = f"set_real_ip_from {LOOPBACK}; real_ip_header X-Real-IP; absolute_redirect off;"
"""Without this, nginx takes every visitor for a local client, and redirects to its own port."""

_FILE = re.compile(r"^# configuration file (.+):$", re.MULTILINE)
_UNUSUAL = re.compile(
    r"\b(?:real_ip_header|absolute_redirect|ssl_verify_client|proxy_protocol|stream\s*\{)"
)
_DOMAIN = re.compile(r"\w[\w-]*(?:\.[\w-]+)+")


def port_conflict_advice(
    settings: Settings, home: Path, taken: Container[int], dump: str
) -> Iterator[str]:
    """Yield instructions for running ood behind or in front of an existing web server.

    Lines with commands are indented.

    :param home: the state directory.
    :param taken: the ports that are already in use.
    :param dump: the output of ``nginx -T``; empty if another program has the ports.
    """
    http = next(port for port in count(SPARE_PORTS[0]) if port not in taken)
    https = next(port for port in count(max(SPARE_PORTS[1], http + 1)) if port not in taken)
    command = "sudo ood" if home == SYSTEM_HOME else f"sudo ood --home {quote(str(home))}"
    proxies = ",".join(dict.fromkeys((*settings.trusted_proxies, f"{LOOPBACK}/32")))
    server = "nginx" if dump else "that server"
    yield f"To run ood behind {server}, whose sites stay as they are:"
    if home != SYSTEM_HOME:
        yield f"  sudo mkdir -p {quote(str(home))}"
    yield (
        f"  {command} config -s listen loopback -s httpPort {http} -s httpsPort 0"
        f" -s trustedProxies {quote(proxies)}"
    )
    yield f"  {command} install"
    if steps := _in_front(dump, command, settings.ports(root=True), (http, https)):
        yield "Or to run ood in front of nginx, whose sites are down until the last command:"
        yield from (f"  {step}" for step in steps)
        yield "Afterwards, let ood renew the certificates instead of certbot; see the guide."
    else:
        yield f"Or to run ood in front, move {server} to {LOOPBACK}:{http} as in the guide, then:"
        yield f"  {command} install"
        yield from (f"  {step}" for step in _default_app(command, http))


def _values(directive: str, text: str) -> list[list[str]]:
    """Return the arguments of each use of a directive."""
    found = re.findall(rf"(?<![^\s;{{}}]){directive}\s+([^;]+);", text)
    return [[word.strip("\"'") for word in arguments.split()] for arguments in found]


def _in_front(dump: str, command: str, old: tuple[int, int], new: tuple[int, int]) -> list[str]:
    """Return the commands that move nginx behind ood; none unless its configuration is plain."""
    parts = _FILE.split(dump)[1:]
    files = {
        path: re.sub("#.*", "", text) for path, text in zip(parts[::2], parts[1::2], strict=True)
    }
    whole = "".join(files.values())
    if "conf.d/*.conf" not in whole or _UNUSUAL.search(whole):
        return []
    apps = _default_app(command, new[0]) if re.search(rf"listen\s+{old[0]}\b", whole) else []
    for text in files.values():
        for server in re.split(r"\bserver\s*\{", text)[1:]:
            addresses = {words[0] for words in _values("listen", server)}
            ports = {address.removeprefix("[::]:") for address in addresses}
            if not ports or not ports <= addresses & {*map(str, old)}:
                return []
            if str(old[1]) in ports:
                if not (app := _https_app(command, new[1], server)):
                    return []
                apps += app
    moves = [rf"s/listen\s+{a}\b/listen {LOOPBACK}:{b}/g" for a, b in zip(old, new, strict=True)]
    script = "; ".join((*moves, r"s/listen\s+\[::\][^;]*;//g"))
    edited = [path for path, text in files.items() if _values("listen", text)]
    directory = os.path.dirname(parts[0])
    return [
        f"sudo cp -a {quote(directory)} {quote(directory + '.before-ood')}",
        f"sudo sed -Ei --follow-symlinks {quote(script)} {shlex.join(edited)}",
        f"echo {quote(BEHIND_OOD)} | sudo tee {quote(directory + '/conf.d/behind-ood.conf')}",
        "sudo nginx -t && sudo systemctl restart nginx",
        f"{command} install",
        *dict.fromkeys(apps),
    ]


def _default_app(command: str, port: int) -> list[str]:
    """Return the commands that pass on the requests for all hosts that ood doesn't know."""
    return [
        f"{command} init other-sites --upstream http://{LOOPBACK}:{port}",
        f"{command} config -a other-sites -s default true",
        f"{command} start other-sites",
    ]


def _https_app(command: str, port: int, server: str) -> list[str]:
    """Return the commands for a server block with TLS; none without domains and a certificate."""
    names = [name for words in _values("server_name", server) for name in words]
    paths = [words[0] for key in ("", "_key") for words in _values(f"ssl_certificate{key}", server)]
    has_certificate = len(paths) == 2 and all(map(os.path.isabs, paths))
    if not (has_certificate and names and all(map(_DOMAIN.fullmatch, names))):
        return []
    upstream = quote(f"https://{LOOPBACK}:{port} verify=false")
    return [
        f"{command} init {' --domain '.join(names)} --upstream {upstream}",
        f"{command} cert add {shlex.join(paths)}",
        f"{command} start {names[0]}",
    ]
