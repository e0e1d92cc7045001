"""The remote API requires both a client certificate from our CA and the token."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.api import service
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite
from ood.api.tls import MutualTlsOptions
from ood.errors import StartupError
from ood.model.http.api_tls import API_TLS, ApiTls
from ood.testing.controller import MemoryController
from tests.api.support import TOKEN
from tests.certs.pki import Authority


class Files:
    """A CA that writes certificates to a directory."""

    def __init__(self, directory: Path, name: str) -> None:
        self._authority = Authority(name)
        self._directory = directory
        directory.mkdir(exist_ok=True)
        self.file = self._write(f"{name}.pem", self._authority.pem)

    def _write(self, name: str, content: bytes) -> str:
        path = self._directory / name
        path.write_bytes(content)
        return str(path)

    def make(self, name: str) -> tuple[str, str]:
        """Issue a certificate and return its path and its key's path."""
        certificate, key = self._authority.pair(f"{name}.example", "127.0.0.1")
        return self._write(f"{name}.pem", certificate), self._write(f"{name}.key", key)


class TlsTests(TestCase):
    """A real port with TLS."""

    timeout = 60

    async def _start(self) -> None:
        directory = Path(self.mktemp()).absolute()
        self.ours, self.others = Files(directory, "ours"), Files(directory, "others")
        cert, key = self.ours.make("server")
        sock = socket.create_server(("127.0.0.1", 0))
        self.port = sock.getsockname()[1]
        tls = ApiTls(address=f"127.0.0.1:{self.port}", cert=cert, key=key, client_ca=self.ours.file)
        context = MutualTlsOptions(tls)
        self.controller = MemoryController()
        site = ApiSite(Api(self.controller, TOKEN, tls_hosts=context.hosts()), Clock())
        self.service = ApiService(site, sock, reactor, Clock(), tls=context)
        self.service.startService()

    def setUp(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._start())

    def tearDown(self) -> Deferred[None]:
        return self.service.stopService()

    def _ask(self, files: tuple[str, str] | None, headers: dict[str, str]) -> tuple[int, Any]:
        context = ssl.create_default_context(cafile=self.ours.file)
        if files is not None:
            context.load_cert_chain(*files)
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self.port, timeout=20, context=context
        )
        try:
            connection.request("GET", "/api/v1/settings", headers=headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
        finally:
            connection.close()

    def ask(self, files: tuple[str, str] | None, **headers: str) -> Deferred[tuple[int, Any]]:
        fields = {"Authorization": f"Bearer {TOKEN}", **headers}
        return deferToThread(self._ask, files, fields)

    async def test_client_needs_the_token_as_well_as_a_certificate(self) -> None:
        """A client with a valid certificate is served only if it also has the token."""
        client = self.ours.make("client")
        status, settings = await self.ask(client)
        self.assertEqual((status, settings["apiPort"]), (200, 2016))
        status, _ = await self.ask(client, Authorization="Bearer wrong")
        self.assertEqual(status, 401)

    async def test_client_without_a_trusted_certificate_gets_no_response(self) -> None:
        """A client with no certificate, or one from another CA, gets no HTTP response."""
        for files in (None, self.others.make("stranger")):
            try:
                answer = await self.ask(files)
            except OSError as error:  # includes ssl.SSLError
                self.assertIsInstance(error, (ssl.SSLError, ConnectionError))
            else:
                self.fail(f"was answered: {answer}")

    async def test_strangers_give_way(self) -> None:
        """At the connection limit, unauthenticated connections don't displace verified clients."""
        self.patch(service, "CONNECTIONS_MAX", 3)
        context = ssl.create_default_context(cafile=self.ours.file)
        context.load_cert_chain(*self.ours.make("client"))
        client = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=20, context=context)
        self.addCleanup(client.close)

        def ask() -> int:
            client.request("GET", "/openapi.json")
            answer = client.getresponse()
            answer.read()
            return answer.status

        self.assertEqual(await deferToThread(ask), 200)
        used = client.sock
        for _ in range(5):
            stranger = socket.create_connection(("127.0.0.1", self.port))
            self.addCleanup(stranger.close)
        self.assertEqual((await self.ask(self.ours.make("other")))[0], 200)
        self.assertEqual(await deferToThread(ask), 200)
        self.assertIs(client.sock, used)

    async def test_host_must_be_a_name_in_the_certificate(self) -> None:
        """Host must be a name in the server's certificate, and Origin must match it."""
        client = self.ours.make("client")
        for host, origin, expected in (
            (f"server.example:{self.port}", None, 200),
            (f"SERVER.example:{self.port}", f"https://server.example:{self.port}", 200),
            (f"server.example:{self.port}", f"http://server.example:{self.port}", 403),
            (f"localhost:{self.port}", None, 403),
            ("server.example", None, 403),
            ("evil.example", None, 403),
        ):
            headers = {"Host": host, **({"Origin": origin} if origin else {})}
            status, _ = await self.ask(client, **headers)
            self.assertEqual(status, expected, (host, origin))


class SettingTests(SynchronousTestCase):
    """Validation of the ``apiTls`` setting."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.ours = Files(self.directory, "ours")
        self.cert, self.key = self.ours.make("server")
        self.values = {
            "address": "127.0.0.1:2017",
            "cert": self.cert,
            "key": self.key,
            "clientCa": self.ours.file,
        }

    def test_setting_is_an_object_or_its_json_text(self) -> None:
        """The setting is an object or its JSON text. Missing and invalid fields are rejected."""
        parsed = API_TLS.parse(self.values)
        self.assertEqual(API_TLS.parse(json.dumps(self.values)), parsed)
        self.assertEqual((parsed.host, parsed.port), ("127.0.0.1", 2017))
        six = API_TLS.parse({**self.values, "address": "[::1]:7"})
        self.assertEqual((six.host, six.port), ("::1", 7))
        for changes in (
            {"address": "server.example:2017"},
            {"address": "127.0.0.1"},
            {"address": "::1:7"},
            {"address": "[127.0.0.1]:7"},
            {"address": "127.0.0.1:0"},
            {"address": "127.0.0.1:70000"},
            {"key": "relative.pem"},
            {"key": 7},
            {"other": "x"},
        ):
            self.assertRaises(ValueError, API_TLS.parse, {**self.values, **changes})
        for value in ("{", [], "7", {"address": "127.0.0.1:7"}):
            self.assertRaises(ValueError, API_TLS.parse, value)

    def test_error_for_an_unusable_file_names_file_and_reason(self) -> None:
        garbage = self.directory / "garbage"
        garbage.write_text("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
        _, other_key = self.ours.make("other")
        for changes, text in (
            ({"cert": "/nowhere"}, "cert /nowhere: No such file"),
            ({"cert": str(garbage)}, "certificate in it is damaged"),
            ({"key": "/nowhere"}, "key /nowhere: No such file"),
            ({"key": str(garbage)}, "no private key in it"),
            ({"key": other_key}, "doesn't match the certificate"),
            ({"clientCa": "/nowhere"}, "clientCa /nowhere: No such file"),
            ({"clientCa": self.key}, "no certificate in it, but a key"),
        ):
            tls = API_TLS.parse({**self.values, **changes})
            error = self.assertRaises(StartupError, MutualTlsOptions, tls)
            self.assertIn(text, error.message)
            self.assertIn("config.json", error.hint)
