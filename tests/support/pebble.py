"""A real ACME CA (Debian's pebble), with a DNS server and responders for its challenges."""

from __future__ import annotations

import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Mapping
from pathlib import Path

from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IReactorTCP
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.ssl import ContextFactory
from twisted.web.resource import Resource
from twisted.web.server import Site

from ood.interfaces import ICertificates
from tests.raft.certificates import make_certificates
from tests.support.ood import wait_until
from tests.support.ports import free_ports

MISSING = "" if shutil.which("pebble") else "needs Debian's pebble"
"""Reason to skip tests that need a real CA; empty if pebble is installed."""
ACME_PREFIX = "/.well-known/acme-challenge/"


HOOK = """#!{python}
import json, sys, urllib.request
action, name, value = sys.argv[1:]
if action == "add":
    body = json.dumps({{"host": name + ".", "value": value}}).encode()
    urllib.request.urlopen("http://127.0.0.1:{port}/set-txt", body)
with open(__file__ + ".log", "a") as log:
    log.write(action + " " + name + chr(10))
"""
"""A DNS hook that adds TXT records to the DNS server and logs its calls.

It removes none: the server can only clear all values of a name, and one validation may finish while
another is still under way.
"""


def listens(port: int) -> bool:
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0


class Pebble:
    """pebble and its DNS server, which resolves every name to 127.0.0.1.

    :param nonce_reject: percentage of valid nonces to reject.
    :param binding: key id and MAC key for the external account binding to require.
    :ivar http_port: port for http-01 validation.
    :ivar tls_port: port for tls-alpn-01 validation.
    """

    def __init__(
        self,
        nonce_reject: int = 20,
        binding: tuple[str, str] | None = None,
        environment: Mapping[str, str] | None = None,
        validation_ports: tuple[int, int] | None = None,
    ) -> None:
        self.directory_path = Path(tempfile.mkdtemp(prefix="ood-pebble-", dir="/tmp"))
        self.http_port, self.tls_port, self.port, self._manage, self.dns_port, self.dns_manage = (
            free_ports(6)
        )
        if validation_ports:
            self.http_port, self.tls_port = validation_ports
        files = make_certificates(str(self.directory_path), ["localhost"])["localhost"]
        self.ca_file = Path(files[2])
        settings = {
            "listenAddress": f"127.0.0.1:{self.port}",
            "managementListenAddress": f"127.0.0.1:{self._manage}",
            "certificate": files[0],
            "privateKey": files[1],
            "httpPort": self.http_port,
            "tlsPort": self.tls_port,
            "ocspResponderURL": "",
            "externalAccountBindingRequired": binding is not None,
            "externalAccountMACKeys": dict([binding]) if binding else {},
        }
        (self.directory_path / "pebble.json").write_text(json.dumps({"pebble": settings}))
        self._environment = {
            **os.environ,
            "PEBBLE_VA_NOSLEEP": "1",
            "PEBBLE_WFE_NONCEREJECT": str(nonce_reject),
            **(environment or {}),
        }
        self._processes: list[subprocess.Popen[bytes]] = []
        self.log = self.directory_path / "pebble.log"

    @property
    def url(self) -> str:
        """The CA's directory URL."""
        return f"https://127.0.0.1:{self.port}/dir"

    def root(self, number: int = 0) -> str:
        """Return the root certificate of one of the CA's chains, as PEM."""
        where = f"https://localhost:{self._manage}/roots/{number}"
        trust = ssl.create_default_context(cafile=str(self.ca_file))
        with urllib.request.urlopen(where, context=trust, timeout=30) as answer:
            return str(answer.read().decode())

    def start(self) -> None:
        """Start the CA and the DNS server, and wait until they listen."""
        self._run(
            "pebble-challtestsrv",
            *("-defaultIPv6", "", "-defaultIPv4", "127.0.0.1"),
            *(
                "-dns01",
                f"127.0.0.1:{self.dns_port}",
                "-management",
                f"127.0.0.1:{self.dns_manage}",
            ),
            *("-http01", "", "-https01", "", "-tlsalpn01", ""),
        )
        self.start_ca()
        wait_until(lambda: listens(self.dns_manage), "the name server answers")

    def start_ca(self) -> None:
        """Start only the CA, which keeps no state from earlier runs."""
        self._run(
            "pebble",
            *("-config", str(self.directory_path / "pebble.json"), "-strict"),
            *("-dnsserver", f"127.0.0.1:{self.dns_port}"),
        )
        wait_until(lambda: listens(self.port), "the CA answers")

    def stop_ca(self) -> None:
        """Stop only the CA."""
        process = self._processes.pop()
        process.kill()
        process.wait()

    def _run(self, *command: str) -> None:
        with self.log.open("ab") as log:
            self._processes.append(
                subprocess.Popen(
                    command,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            )

    def stop(self) -> None:
        """Stop both servers and remove their files."""
        for process in self._processes:
            process.kill()
            process.wait()
        self._processes.clear()
        shutil.rmtree(self.directory_path, ignore_errors=True)

    def spoil(self, name: str) -> None:
        """Make the DNS server answer SERVFAIL for ``name``."""
        self._manage_dns("set-servfail", host=f"{name}.")

    def resolve_to(self, address: str) -> None:
        """Give every name this address, or none."""
        self._manage_dns("set-default-ipv4", ip=address)

    def _manage_dns(self, action: str, **values: str) -> None:
        where = f"http://127.0.0.1:{self.dns_manage}/{action}"
        urllib.request.urlopen(where, json.dumps(values).encode(), timeout=30).close()

    def hook(self) -> list[str]:
        """Write the DNS hook and return its command line."""
        path = self.directory_path / "hook.py"
        path.write_text(HOOK.format(python=sys.executable, port=self.dns_manage))
        path.chmod(0o755)
        return [str(path)]

    def hook_calls(self) -> list[str]:
        """Return the lines that the hook has logged."""
        log = self.directory_path / "hook.py.log"
        return log.read_text().splitlines() if log.exists() else []


class _Tokens(Resource):
    isLeaf = True

    def __init__(self, certificates: ICertificates) -> None:
        super().__init__()
        self.certificates = certificates
        self.asked: list[str] = []

    def render_GET(self, request):
        host = request.getRequestHostname().decode()
        path = request.path.decode()
        self.asked.append(host)
        body = self.certificates.token(host, path.removeprefix(ACME_PREFIX))
        if body is None or not path.startswith(ACME_PREFIX):
            request.setResponseCode(404)
            return b"nothing here"
        return body


def serve_http(reactor: IReactorTCP, port: int, certificates: ICertificates):
    """Answer http-01 on ``port`` as the edge does."""
    site = Site(_Tokens(certificates))
    return reactor.listenTCP(port, site, interface="127.0.0.1")


class _Challenges(ContextFactory):
    """Answers tls-alpn-01, and nothing else, as the edge does."""

    def __init__(self, certificates: ICertificates) -> None:
        self.certificates = certificates
        # Keep the context alive: a connection that switched contexts still uses its callbacks.
        self._context = SSL.Context(SSL.TLS_SERVER_METHOD)
        self._context.set_tlsext_servername_callback(self._named)

    def getContext(self) -> SSL.Context:
        return self._context

    def _named(self, connection: SSL.Connection) -> None:
        name = (connection.get_servername() or b"").decode()
        found = self.certificates.challenge(name)
        context = SSL.Context(SSL.TLS_SERVER_METHOD)
        if found is not None:
            pem = crypto.FILETYPE_PEM
            context.use_certificate(crypto.load_certificate(pem, found.chain_pem))
            context.use_privatekey(crypto.load_privatekey(pem, found.key_pem))
        context.set_alpn_select_callback(lambda _, offered: b"acme-tls/1")
        connection.set_context(context)


def serve_tls(reactor, port: int, certificates: ICertificates):
    """Answer tls-alpn-01 on ``port``."""
    factory = Factory.forProtocol(Protocol)
    return reactor.listenSSL(port, factory, _Challenges(certificates), interface="127.0.0.1")
