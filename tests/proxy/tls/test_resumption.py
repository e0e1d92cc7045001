"""TLS sessions are resumed, but only while the certificate stays the same."""

from __future__ import annotations

import socket
import ssl
from contextlib import closing

from ood.testing.certificates import make_certificate
from tests.proxy.support import LOOPBACK
from tests.proxy.tls.support import SECONDS, SITE, HttpsTestCase, read_all, request, trusting


class ResumptionTests(HttpsTestCase):
    async def asked(
        self, settings: ssl.SSLContext, session: ssl.SSLSession | None = None
    ) -> tuple[ssl.SSLSession, bool]:
        """Send one request; return the resulting session and whether it was resumed."""

        def run() -> tuple[ssl.SSLSession, bool]:
            raw = socket.create_connection((LOOPBACK, self.tls_port), SECONDS)
            wire = settings.wrap_socket(raw, server_hostname="site.localhost", session=session)
            with closing(wire):
                wire.sendall(request("/"))
                assert b" 200 " in read_all(wire)
                assert wire.session is not None
                return wire.session, bool(wire.session_reused)

        return await self.blocking(run)

    async def test_sessions_are_resumed_with_both_tls_versions(self) -> None:
        """Sessions are resumed with TLS 1.2 and 1.3, and a client without one gets a new one."""
        for newest in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            settings = trusting(newest=newest)
            session, reused = await self.asked(settings)
            self.assertFalse(reused)
            session, reused = await self.asked(settings, session)
            self.assertTrue(reused, newest)
            self.assertTrue((await self.asked(settings, session))[1])

    async def test_session_is_not_resumed_after_a_renewal(self) -> None:
        """A session is not resumed after the certificate was renewed."""
        renewed = make_certificate("site.localhost")
        for newest in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            settings = trusting(newest=newest)
            # Both have the same name, so OpenSSL would verify each against the first trusted one.
            settings.check_hostname, settings.verify_mode = False, ssl.CERT_NONE
            self.certificates.put(SITE)
            session, _ = await self.asked(settings)
            self.certificates.put(renewed)
            self.assertFalse((await self.asked(settings, session))[1])
