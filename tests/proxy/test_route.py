from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.proxy.core.route import REMEMBERED_HOSTS_MAX, HostTable, normalise_host


def app(*domains: str, default: bool = False) -> App:
    return App(cwd="/", port=1, domains=domains, default=default)


class NormaliseTests(SynchronousTestCase):
    def test_case_port_and_trailing_dot_are_ignored(self) -> None:
        for host in (b"example.com", b"EXAMPLE.com:8080", b"example.com.", b"Example.Com.:80"):
            self.assertEqual("example.com", normalise_host(host))

    def test_ipv6_address_keeps_its_brackets(self) -> None:
        self.assertEqual("[::1]", normalise_host(b"[::1]:80"))
        self.assertEqual("[::1]", normalise_host(b"[::1]"))

    @given(st.binary(max_size=300))
    def test_arbitrary_bytes_never_raise(self, host: bytes) -> None:
        normalise_host(host)
        HostTable({"a": app(), "b": app()})[host]


class TableTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.table = HostTable(
            {
                "example.com": app("www.example.com"),
                "wild": app("*.example.com"),
                "deep": app("*.deep.example.com"),
                "exact": app("x.deep.example.com"),
            }
        )

    def check(self, host: bytes, name: str | None) -> None:
        self.assertEqual(name, self.table[host])
        self.assertEqual(name, self.table[host], "remembered")

    def test_app_named_like_a_host_gets_that_host_and_its_domains(self) -> None:
        self.check(b"example.com", "example.com")
        self.check(b"WWW.example.com:81", "example.com")

    def test_longest_wildcard_wins_and_an_exact_name_beats_it(self) -> None:
        """Wildcards match one or more labels; the longest wins, and an exact name beats both."""
        self.check(b"a.example.com", "wild")
        self.check(b"a.b.example.com", "wild")
        self.check(b"a.deep.example.com", "deep")
        self.check(b"deep.example.com", "wild")
        self.check(b"x.deep.example.com", "exact")

    def test_every_app_has_a_localhost_name(self) -> None:
        self.check(b"wild.localhost", "wild")
        self.check(b"example.com.localhost:8080", "example.com")

    def test_unknown_host_matches_no_app_without_a_default(self) -> None:
        """Without a default app, an unknown or missing Host matches no app."""
        self.check(b"other.org", None)
        self.check(b"notexample.com", None)
        self.assertIsNone(self.table[None])

    def test_default_app_gets_unknown_and_missing_hosts(self) -> None:
        table = HostTable({"a": app(), "b": app(default=True)})
        self.assertEqual("b", table[b"other.org"])
        self.assertEqual("b", table[None])
        self.assertEqual("a", table[b"a.localhost"])

    def test_only_app_gets_no_unknown_hosts(self) -> None:
        table = HostTable({"a": app()})
        self.assertIsNone(table[b"203.0.113.9"])
        self.assertIsNone(table.for_client(b"a.localhost", "198.51.100.7", b""))

    def test_empty_table_matches_nothing(self) -> None:
        self.assertIsNone(HostTable({})[b"a"])

    def test_memory_is_bounded(self) -> None:
        """The lookup cache stays bounded when clients invent host names."""
        for number in range(3 * REMEMBERED_HOSTS_MAX):
            self.table[b"%d.org" % number]
        self.assertLessEqual(len(self.table), REMEMBERED_HOSTS_MAX)
