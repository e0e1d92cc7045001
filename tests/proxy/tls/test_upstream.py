from __future__ import annotations

import os
import shutil
import socket
import tempfile
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

from OpenSSL import SSL
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.http.upstreams import UpstreamTlsOptions
from ood.proxy.core import tls_errors
from ood.proxy.tls.upstream import SESSION_SECONDS, UpstreamTlsContexts
from tests.certs.pki import Authority
from tests.proxy.external import GET, POST
from tests.proxy.support import LOOPBACK
from tests.proxy.tls.upstream import CA, CLIENT, GOOD, OTHER_CA, OutgoingTestCase, Settings


def _set(name: str, value: str | None) -> None:
    if value is None:
        del os.environ[name]
    else:
        os.environ[name] = value


class TrustTests(OutgoingTestCase):
    async def test_both_tls_versions_work_and_the_connection_is_reused(self) -> None:
        """TLS 1.2 and 1.3 both work, and the connection is reused."""
        for newest in (SSL.TLS1_2_VERSION, SSL.TLS1_3_VERSION):
            settings = Settings(GOOD, newest=newest)
            server, address = self.secure(settings)
            self.upstreams(f"{address} caFile={self.ca}")
            client = await self.client()
            for _ in range(3):
                client.send(GET)
                head = await self.answered(server, client)
                self.assertIn(b"X-Forwarded-For: 127.0.0.1\r\n", head)
                self.assertIn(b"X-Forwarded-Proto: http\r\n", head)
                self.assertIn(b"Host: site.localhost\r\n", head)
            self.assertEqual(1, server.count)
            self.assertEqual([[b"http/1.1"]], settings.protocols)
            self.assertEqual([None], settings.names, "an address is no name")

    async def test_server_name_is_sent_and_must_match_the_certificate(self) -> None:
        """serverName is sent as SNI and must match the certificate."""
        for name in ("api.example", "a.wild.example"):
            settings = Settings(GOOD)
            server, address = self.secure(settings)
            self.upstreams(f"{address} caFile={self.ca} serverName={name}")
            client = await self.client()
            client.send(GET)
            await self.answered(server, client)
            self.assertEqual([name.encode()], settings.names)

    async def test_a_name_to_look_up(self) -> None:
        """Without serverName, the host of the address is sent as SNI."""
        settings = Settings(CA.pair("localhost"))
        server, address = self.secure(settings)
        address = address.replace(LOOPBACK, "localhost")
        self.upstreams(f"{address} caFile={self.ca}")
        client = await self.client()
        client.send(GET)
        await self.answered(server, client)
        self.assertEqual([b"localhost"], settings.names)

    async def test_certificate_for_other_names_is_refused(self) -> None:
        """A certificate for other names is refused, and the reason lists both sets of names."""
        why = await self.refusal(CA.pair("other.example", "10.0.0.5"))
        self.assertEqual(f"its certificate is for other.example, 10.0.0.5, not for {LOOPBACK}", why)
        why = await self.refusal(GOOD, f"caFile={self.ca} serverName=b.a.wild.example")
        self.assertIn("*.wild.example", why)
        self.assertIn("not for b.a.wild.example", why)
        why = await self.refusal(CA.pair(), newest=SSL.TLS1_2_VERSION)
        self.assertIn("has no host name", why)

    async def test_expired_certificate_is_refused_with_its_date(self) -> None:
        why = await self.refusal(CA.pair(LOOPBACK, ends=-timedelta(days=3)))
        self.assertRegex(why, r"^its certificate expired on \d{4}-\d\d-\d\d$")

    async def test_only_system_cas_or_those_in_the_ca_file_are_trusted(self) -> None:
        why = await self.refusal(OTHER_CA.pair(LOOPBACK))
        self.assertEqual(f"its certificate is not signed by a CA in {self.ca}", why)
        why = await self.refusal(GOOD, "serverName=api.example")
        self.assertIn("not signed by a CA that this server trusts (caFile)", why)

    async def test_the_systems_authorities(self) -> None:
        """Without caFile the system's CAs are trusted, honouring SSL_CERT_FILE."""
        before = os.environ.get("SSL_CERT_FILE")
        self.addCleanup(_set, "SSL_CERT_FILE", before)
        _set("SSL_CERT_FILE", self.ca)
        server, address = self.secure(Settings(GOOD))
        self.upstreams(address)
        client = await self.client()
        client.send(GET)
        await self.answered(server, client)

    async def test_not_for_servers(self) -> None:
        why = await self.refusal(CA.pair(LOOPBACK, client=True))
        self.assertEqual("its certificate is not meant for servers", why)

    async def test_intermediate_verifies_and_can_be_trusted_directly(self) -> None:
        """A chain with an intermediate verifies, and the intermediate can be trusted directly."""
        below = Authority("below", CA)
        chain, key = below.pair(LOOPBACK)
        server, address = self.secure(Settings((chain + below.pem, key)))
        client = await self.client()
        for ca in (self.ca, self.file("below.pem", below.pem)):
            self.upstreams(f"{address} caFile={ca}")
            client.send(GET)
            await self.answered(server, client)
        self.assertIn("not signed", await self.refusal((chain, key)))

    async def test_any_certificate_is_accepted_without_verification(self) -> None:
        """With verify=false any certificate is accepted."""
        server, address = self.secure(Settings(OTHER_CA.pair("x", ends=-timedelta(days=3))))
        self.upstreams(f"{address} verify=false")
        client = await self.client()
        client.send(GET)
        await self.answered(server, client)
        self.upstreams(f"{address} caFile={self.ca}")
        client.send(GET)
        self.assertIn(b"502", await client.response())

    async def test_versions_older_than_tls12_are_refused(self) -> None:
        """TLS versions older than 1.2 are refused."""
        old = {"newest": SSL.TLS1_1_VERSION, "oldest": SSL.TLS1_VERSION}
        why = await self.refusal(GOOD, **old)
        self.assertRegex(why, "TLS")

    async def test_plain_http_server_is_reported_as_not_speaking_tls(self) -> None:
        server, address = self.server()
        self.upstreams(f"https://{address} verify=false", max_fails=1)
        client = await self.client()
        client.send(GET)
        wire = await server.next()
        await wire.take(5)
        wire.send(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        self.assertIn(b"502 Bad Gateway", await client.response())
        (status,) = self.external.status().upstreams
        self.assertEqual("it does not speak TLS on that port", status.reason)

    async def test_files_that_are_not_there(self) -> None:
        """A missing or invalid caFile is named in the reason, and is picked up once it is fixed."""
        server, address = self.secure(Settings(GOOD))
        path = Path(tempfile.mkdtemp()) / "ca.pem"
        self.addCleanup(shutil.rmtree, path.parent)
        self.upstreams(f"{address} caFile={path}", max_fails=100)

        async def reason() -> str:
            client.send(GET)
            await client.response()
            return self.external.status().upstreams[0].reason

        client = await self.client()
        self.assertEqual(f"caFile {path}: No such file or directory", await reason())
        path.write_bytes(b"nonsense")
        self.assertIn(f"caFile {path}: there is no certificate in it", await reason())
        path.write_bytes(CA.pem)
        client.send(GET)
        await self.answered(server, client)

    async def test_a_client_certificate(self) -> None:
        """The client certificate is sent on request, and the reason reports a missing one."""
        cert, key = self.file("cert.pem", CLIENT[0]), self.file("key.pem", CLIENT[1])
        for newest in (SSL.TLS1_2_VERSION, SSL.TLS1_3_VERSION):
            settings = Settings(GOOD, newest=newest, ask=CA.pem)
            server, address = self.secure(settings)
            words = f"{address} caFile={self.ca}"
            self.upstreams(f"{words} certFile={cert} keyFile={key}")
            client = await self.client()
            client.send(GET)
            await self.answered(server, client)
            self.upstreams(words, max_fails=1)
            why = await self.loses()
            if newest == SSL.TLS1_3_VERSION:  # older TLS has no alert for this
                self.assertEqual("it asks for a certificate (certFile and keyFile)", why)
            self.upstreams(f"{words} certFile={cert} keyFile={cert}", max_fails=1)
            why = await self.loses()
            self.assertIn(f"keyFile {cert}: there is no private key in it, but a certificate", why)

    async def loses(self) -> str:
        """Send a request that fails and return the reason from the upstream's status."""
        client = await self.client()
        client.send(POST)
        self.assertIn(b"502 Bad Gateway", await client.response())
        return self.external.status().upstreams[0].reason


class SessionTests(SynchronousTestCase):
    """Handshakes over a socket pair, in one thread, with both ends non-blocking."""

    def setUp(self) -> None:
        self.clock = Clock()
        path = Path(tempfile.mkdtemp()) / "ca.pem"
        self.addCleanup(shutil.rmtree, path.parent)
        path.write_bytes(CA.pem)
        self.tls = UpstreamTlsOptions("api.example", ca_file=str(path))
        self.outgoing = UpstreamTlsContexts(self.clock)
        self.upstream_tls = self.outgoing.upstream_tls(self.tls)

    def connect(self, settings: Settings) -> bool:
        """Connect, receive data and save the session; return whether a session was resumed."""
        ours, theirs = socket.socketpair()
        for sock in (ours, theirs):
            sock.setblocking(False)
            self.addCleanup(sock.close)
        server = SSL.Connection(settings.context, theirs)
        server.set_accept_state()
        handshake = self.upstream_tls.handshake()
        sock: Any = ours
        for _ in range(4):
            if sock is ours:
                sock = self.attempt(lambda: handshake.step(ours)) or ours
            self.attempt(server.do_handshake)
        self.assertIsNot(ours, sock)
        server.send(b"word")
        self.assertEqual(b"word", sock.recv(100))
        handshake.keep()
        sock.close()  # sends close_notify, without which the session isn't resumable
        return bool(SSL._lib.SSL_session_reused(server._ssl))  # type: ignore[attr-defined]

    def attempt(self, function: Callable[[], Any]) -> Any:
        try:
            return function()
        except (SSL.WantReadError, SSL.WantWriteError, BlockingIOError):
            return None

    def test_later_connections_resume_the_session_until_it_expires(self) -> None:
        """Later connections resume the session, with TLS 1.2 and 1.3, until it expires."""
        for newest in (SSL.TLS1_2_VERSION, SSL.TLS1_3_VERSION):
            settings = Settings(GOOD, newest=newest)
            self.upstream_tls = self.outgoing.upstream_tls(self.tls)
            self.assertFalse(self.connect(settings))
            self.assertTrue(self.connect(settings))
            self.clock.advance(SESSION_SECONDS - 1)
            self.assertTrue(self.connect(settings))
            self.clock.advance(1)
            self.assertFalse(self.connect(settings), "what resumed does not begin anew")
            self.assertTrue(self.connect(settings))

    def test_not_for_others(self) -> None:
        """A session is not reused for another server, or after the CA file has changed."""
        settings = Settings(GOOD)
        self.connect(settings)
        self.assertTrue(self.connect(settings))
        self.upstream_tls = self.outgoing.upstream_tls(
            UpstreamTlsOptions("b.wild.example", ca_file=self.tls.ca_file)
        )
        self.assertFalse(self.connect(settings))
        Path(self.tls.ca_file).write_bytes(CA.pem + OTHER_CA.pem)
        self.assertFalse(self.connect(settings))

    def test_servers_with_the_same_settings_share_a_context(self) -> None:
        """Servers with the same settings share an OpenSSL context, the largest memory cost."""
        other = UpstreamTlsOptions("b.example", ca_file=self.tls.ca_file)
        context = self.outgoing.context(self.tls)
        self.assertIs(context, self.outgoing.context(other))
        self.assertIsNot(context, self.outgoing.context(UpstreamTlsOptions("b.example")))


class WordTests(SynchronousTestCase):
    def test_long_list_of_names_is_truncated(self) -> None:
        text = tls_errors.explain_name_mismatch([f"{number}.example" for number in range(9)], "b")
        self.assertIn("0.example, 1.example, 2.example, 3.example and 5 more, not for b", text)

    def test_known_openssl_errors_are_explained(self) -> None:
        """Known OpenSSL errors are explained, and unknown ones are passed through."""
        text = f"{tls_errors.OPENSSL}tlsv13 alert certificate required"
        self.assertIn("certFile", tls_errors.explain_error(text))
        self.assertIn("odd thing", tls_errors.explain_error(f"{tls_errors.OPENSSL}odd thing"))
        self.assertEqual(
            "its certificate is odd", tls_errors.explain_error("its certificate is odd")
        )
