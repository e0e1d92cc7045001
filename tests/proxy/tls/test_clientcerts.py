"""Sites that require a client certificate."""

from __future__ import annotations

import ssl
from http.client import HTTPSConnection
from pathlib import Path

from twisted.internet.defer import execute
from twisted.internet.threads import deferToThread

from ood.model.document import App, Document
from ood.testing.certificates import make_certificate
from tests.proxy.tls.support import HttpsTestCase, request, trusting

CLIENT, STRANGER = make_certificate("client"), make_certificate("client")


class ClientCertificateTests(HttpsTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.proxy.files.in_thread = execute  # or a handshake may overtake reading the CA
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        (self.directory / "ca.pem").write_bytes(CLIENT.chain_pem)
        (self.directory / "broken.pem").write_bytes(b"-----BEGIN")
        for one in (CLIENT, STRANGER):
            path = self.directory / one.fingerprint
            path.write_bytes(one.key_pem + one.chain_pem)
        self.pool.add("open", self.listen(self.backend))

    def demand(self, file: str) -> None:
        cwd, port = str(self.directory), self.ports["site"]
        site = App(cwd=cwd, port=port, client_ca=file)
        open_site = App(cwd=cwd, port=port + 1, domains=("other.org",))
        self.proxy.converge(Document(apps={"site": site, "open": open_site}))

    def showing(self, fingerprint: str, *alpn: str) -> ssl.SSLContext:
        settings = trusting(*alpn)
        if fingerprint:
            settings.load_cert_chain(self.directory / fingerprint)
        return settings

    async def test_who_has_access(self) -> None:
        """On the public ports, only a trusted certificate gives access to the site."""
        self.demand("ca.pem")
        for _ in range(2):  # the second time a session may be resumed
            found = await self.ask(request("/"), self.showing(CLIENT.fingerprint))
            self.assertIn(b" 200 OK", found)
        for _ in range(2):
            found = await self.ask(request("/"), self.showing(""))
            self.assertIn(b" 403 Forbidden", found)
        with self.assertRaisesRegex(ssl.SSLError, "(?i)unknown.ca"):
            await self.ask(request("/"), self.showing(STRANGER.fingerprint))
        elsewhere = await self.ask(request("/"), self.showing(""), host="other.org")
        self.assertIn(b" 421 Misdirected Request", elsewhere)
        client = await self.client()
        client.send(request("/"))
        self.assertIn(b" 421 Misdirected Request", await client.end())
        client = await self.client(self.ports["site"])  # as a web server in front would
        client.send(request("/"))
        self.assertIn(b" 200 OK", await client.end())

    async def test_open_connection_loses_access_with_its_authority(self) -> None:
        (self.directory / "both.pem").write_bytes(STRANGER.chain_pem + CLIENT.chain_pem)
        (self.directory / "other.pem").write_bytes(STRANGER.chain_pem)
        self.demand("ca.pem")
        settings = self.showing(CLIENT.fingerprint)
        connection = HTTPSConnection("site.localhost")
        connection.sock = await deferToThread(self.connect, settings)
        self.addCleanup(connection.close)

        def status() -> int:
            connection.request("GET", "/")
            with connection.getresponse() as response:
                response.read()
                return response.status

        for file, expected in (("ca.pem", 200), ("both.pem", 200), ("other.pem", 421)):
            self.demand(file)
            self.assertEqual(await deferToThread(status), expected, file)
        self.assertIn(b" 200 OK", await self.ask(request("/"), self.showing(STRANGER.fingerprint)))

    async def test_unreadable_ca_file_denies_all_access(self) -> None:
        """If the CA file can't be read, all access is denied."""
        for file in ("broken.pem", "missing.pem"):
            self.demand(file)
            found = await self.ask(request("/"), self.showing(CLIENT.fingerprint))
            self.assertIn(b" 421 Misdirected Request", found)
            (trouble,) = self.proxy.trouble("site")
            self.assertIn("can't be used, so nobody has access", trouble.cause)
            await self.settle()
