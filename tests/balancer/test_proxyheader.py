"""PROXY protocol headers sent to servers, checked with ood's own parser."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.relay import proxy_protocol_header
from ood.proxy.core.proxyheader import read_proxy_header


class ProxyHeaderTests(SynchronousTestCase):
    def test_both_versions_round_trip(self):
        for client, service in (("192.0.2.7", "10.0.0.1"), ("fd00::7", "fd00::1")):
            for version in (1, 2):
                data = proxy_protocol_header(version, (client, 4711), (service, 80))
                found = read_proxy_header(data)
                self.assertEqual(
                    (found.address, found.port, found.length), (client, 4711, len(data))
                )

    def test_version_1_is_a_line_of_text(self):
        data = proxy_protocol_header(1, ("192.0.2.7", 4711), ("10.0.0.1", 80))
        self.assertEqual(data, b"PROXY TCP4 192.0.2.7 10.0.0.1 4711 80\r\n")

    def test_zone_of_a_link_local_address_is_dropped(self):
        """The zone of a link-local client address is meaningful only locally and is dropped."""
        data = proxy_protocol_header(1, ("fe80::1%eth0", 4711), ("fe80::2", 80))
        self.assertEqual(data, b"PROXY TCP6 fe80::1 fe80::2 4711 80\r\n")
