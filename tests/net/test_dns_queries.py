"""Lookups at a local server that is both a resolver with a stale cache and the authority."""

from __future__ import annotations

from socketserver import BaseRequestHandler, UDPServer
from threading import Thread

import dns.flags
import dns.message
import dns.resolver
import dns.rrset
from twisted.trial.unittest import SynchronousTestCase

from ood.system.dns import queries
from ood.system.dns.request import AddressQuery

CACHED = {
    "example.": {"SOA": "ns.example. root.example. 1 1 1 1 1", "NS": "ns.example."},
    "ns.example.": {"A": "127.0.0.1"},
    "moved.example.": {"A": "192.0.2.1"},
    "host.example.": {"A": "127.0.1.1"},
    "internal.example.": {"A": "10.0.0.5"},
    "cdn.test.": {"A": "192.0.2.4"},
}
PUBLISHED = {
    "moved.example.": {"A": "192.0.2.2"},
    "new.example.": {"AAAA": "2001:db8::3"},
    "alias.example.": {"CNAME": "cdn.test."},
}


class NameServer(BaseRequestHandler):
    def handle(self) -> None:
        data, sock = self.request
        query = dns.message.from_wire(data)
        name, wanted = str(query.question[0].name), query.question[0].rdtype.name
        reply = dns.message.make_response(query)
        reply.flags |= dns.flags.AA
        records = CACHED if query.flags & dns.flags.RD else PUBLISHED
        for kind, value in records.get(name, {}).items():
            if kind in {wanted, "CNAME"}:
                reply.answer.append(dns.rrset.from_text(name, 60, "IN", kind, value))
        if name != "silent.example.":
            sock.sendto(reply.to_wire(), self.client_address)


class LookupTests(SynchronousTestCase):
    def setUp(self) -> None:
        server = UDPServer(("127.0.0.1", 0), NameServer)
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.patch(dns.resolver, "default_resolver", None)
        self.server = f"127.0.0.1:{server.server_address[1]}"

    def test_published_records_beat_the_cache_and_the_hosts_file(self) -> None:
        expected = {
            "moved.example": ["192.0.2.2"],
            "new.example": ["2001:db8::3"],
            "alias.example": ["192.0.2.4"],
            "internal.example": ["10.0.0.5"],
            "host.example": [],
        }
        self.assertEqual(queries.main(AddressQuery(tuple(expected), 30, self.server)), expected)

    def test_silence_is_not_a_missing_record(self) -> None:
        found = queries.main(AddressQuery(("silent.example",), 0.2, self.server))
        self.assertEqual(found, {"silent.example": None})
