"""Sends the same requests to nginx and to ood, as a stranger."""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from ipaddress import ip_network
from itertools import cycle
from random import shuffle

from ood.cli.takeover.nginx.core.comparison import CLOSED, MADE_UP, Answer, Probe, difference
from ood.cli.takeover.systemctl import run_checked
from ood.errors import StartupError
from ood.model.http.ports import HTTP_PORT, HTTPS_PORT
from ood.net.connect import LOOPBACK

ANSWER_SECONDS = 20.0
"""Timeout for a response; an app may have to render its home page first."""
BODY_BYTES_MAX = 1 << 20
"""The part of a file that is compared."""
REQUESTS_AT_ONCE = 4
"""Few, because the apps have visitors too."""
ADDRESS_SECONDS = "900"
"""Lifetime of a borrowed network, in case this command is killed."""
PREFLIGHT = {"Origin": f"https://{MADE_UP}.invalid", "Access-Control-Request-Method": "POST"}


def find_differences(probes: Sequence[Probe], network: str, ood_port: int) -> list[str]:
    """Return a line for each request that the servers answer differently; blocks.

    :param network: the addresses to send from. ood learns them as from a trusted proxy.
    """

    def compare(probe: Probe, address: str) -> str:
        port = HTTPS_PORT if probe.scheme == "https" else HTTP_PORT
        forwarded = {"X-Forwarded-For": address, "X-Forwarded-Proto": probe.scheme}
        answers = _ask(probe, address, port, {}), _ask(probe, LOOPBACK, ood_port, forwarded)
        text = difference(probe, *answers)
        source = probe.location and probe.location.source
        place = f"{source.file}:{source.line}: " if source else ""
        return text and f"{place}{probe.method} {probe.url}: {text}"

    hosts = [str(host) for host in ip_network(network).hosts()]
    shuffle(hosts)  # nginx's rate limits remember the addresses of an earlier attempt
    with _local(network), ThreadPoolExecutor(REQUESTS_AT_ONCE) as threads:
        addresses = cycle(hosts)
        first = zip(probes, threads.map(compare, probes, addresses), strict=True)
        # Asked again, since a file or an app may have changed between the two requests.
        suspects = [probe for probe, line in first if line]
        return [*filter(None, threads.map(compare, suspects, addresses))]


@contextmanager
def _local(network: str) -> Iterator[None]:
    """Make the addresses of a network this machine's own."""
    if ip_network(network).is_loopback:
        yield
        return
    entry = network, "dev", "lo", "scope", "host"
    lifetime = "valid_lft", ADDRESS_SECONDS, "preferred_lft", ADDRESS_SECONDS
    run_checked("ip", "address", "replace", *entry, *lifetime)
    try:
        yield
    finally:
        with suppress(StartupError):  # it has expired
            run_checked("ip", "address", "delete", *entry)


def _ask(probe: Probe, source: str, port: int, headers: dict[str, str]) -> Answer:
    headers = {"Host": probe.host, "User-Agent": "ood", "Sec-Fetch-Mode": "navigate", **headers}
    headers |= PREFLIGHT if probe.method == "OPTIONS" else {}
    with closing(HTTPConnection(LOOPBACK, port, ANSWER_SECONDS, (source, 0))) as connection:
        try:
            connection.connect()
            if port == HTTPS_PORT:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                connection.sock = context.wrap_socket(connection.sock, server_hostname=probe.host)
        except OSError as error:
            raise StartupError(f"can't ask port {port} for {probe.url}: {error}") from None
        try:
            connection.request(probe.method, probe.path, headers=headers)
            response = connection.getresponse()
            body = response.read(BODY_BYTES_MAX) if probe.is_file else b""
        except (OSError, HTTPException):
            return Answer(CLOSED)
    fields = {name.lower(): response.getheader(name, "") for name in response.headers}
    return Answer(response.status, fields, hashlib.sha256(body).hexdigest())
