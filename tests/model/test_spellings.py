"""Accepted and rejected spellings of setting values."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.document import App
from ood.model.http.rules import Redirect
from ood.model.schema import changed_app, check_document
from ood.model.values.names import parse_app_name
from ood.proxy.core.rules.networks import AddressRules

APP = App(cwd="/srv", port=3001)
REMOTE = App(type="proxy", port=3001)

READ: tuple[tuple[str, Any, Any], ...] = (
    ("killTimeout", "30", 30),
    ("killTimeout", "5 min", 300_000),
    ("killTimeout", "30sec", 30_000),
    ("killTimeout", "30 S", 30_000),
    ("killTimeout", "1,5 Minutes", 90_000),
    ("killTimeout", "5\u00a0min", 300_000),
    ("killTimeout", "1h 30m", 5_400_000),
    ("maxMemoryRestart", "0,5G", 1 << 29),
    ("maxMemoryRestart", "300 MB", 300 << 20),
    ("bodyLimit", "500 bytes", 500),
    ("rateLimit", "10r/s", "10/s"),
    ("rateLimit", "600 req / min", "600/m"),
    ("rateLimit", "10 requests per second", "10/s"),
    ("stopSignal", "TERM", "SIGTERM"),
    ("stopSignal", "sigint", "SIGINT"),
    ("stopSignal", "15", "SIGTERM"),
    ("stopSignal", 2, "SIGINT"),
    ("maxRestarts", 3.0, 3),
    ("default", "1", True),
    ("default", 0, False),
    ("accessLog", "Combined", "combined"),
    ("domains", "Example.COM.", ("example.com",)),
    ("domains", " www.bücher.example ", ("www.xn--bcher-kva.example",)),
    ("domains", ["*.Example.com."], ("*.example.com",)),
    ("dependsOn", "API", ("api",)),
    ("partOf", "Shop.Example", "shop.example"),
    ("healthPath", "/prüf?a=ja nein", "/pr%C3%BCf?a=ja%20nein"),
    (
        "redirects",
        {"/käse": "https://Bücher.example/ä b?c=%20#d"},
        {"/k%C3%A4se": Redirect("https://xn--bcher-kva.example/%C3%A4%20b?c=%20#d")},
    ),
)

REFUSED = (
    ("killTimeout", "1,500", "could be 1500 or a fraction; write it without ,"),
    ("killTimeout", "1.500", "could be 1500 or a fraction; write it without ."),
    ("killTimeout", "5M", "is not a duration"),
    ("killTimeout", "5 apples", "is not a duration"),
    ("maxMemoryRestart", "300", "is out of range as bytes"),
    ("maxMemoryRestart", "1,024M", "could be 1024 or a fraction"),
    ("stopSignal", "9000", '"SIG9000" is not valid'),
    ("domains", "https://Shop.example/a?b", "the host in it is shop.example"),
    ("domains", "shop.example:443", "the host in it is shop.example"),
    ("domains", "*.shop.example/", "the host in it is shop.example"),
    ("domains", '["a.example" "b.example"]', "line 1, column 13: a comma is missing here"),
    ("redirects", "{“/a”: “/b”}", "“ is a typographic quote"),
)

NETWORKS: tuple[tuple[Any, tuple[str, ...]], ...] = (
    ("127.0.0.0 255.0.0.0", ("127.0.0.0/8",)),
    ("127.0.0.0/255.0.0.0", ("127.0.0.0/8",)),
    ("127.0.0.0 netmask 255.0.0.0", ("127.0.0.0/8",)),
    ("10.1.0.0 0.0.255.255, 10.9.0.0 255.255.0.0", ("10.1.0.0/16", "10.9.0.0/16")),
    ("0.0.0.0 0.0.0.0", ("0.0.0.0/0",)),
    ("::ffff:127.0.0.1", ("127.0.0.1/32",)),
    (["::ffff:10.0.0.0/104", "10.0.0.0/8"], ("10.0.0.0/8",)),
    ("10.0.0.4-10.0.0.9", ("10.0.0.4/30", "10.0.0.8/31")),
    ("10.0.0.4 \u2013 9 10.1.0.1", ("10.0.0.4/30", "10.0.0.8/31", "10.1.0.1/32")),
    ("2001:db8::-2001:db8::1", ("2001:db8::/127",)),
    ("10.1.*", ("10.1.0.0/16",)),
    ("10.1.2.*", ("10.1.2.0/24",)),
    ("[::1]", ("::1/128",)),
    ("all", ("0.0.0.0/0", "::/0")),
    (["127.0.0.0/32", "255.0.0.0/32"], ("127.0.0.0/32", "255.0.0.0/32")),  # the stored form
)

NO_NETWORKS = (
    ("255.0.0.0", "is a mask; write it after its network"),
    ("0.0.0.0", "for all addresses use all"),
    ("10.0.0.1 0.0.0.0", "matches all addresses"),
    ("10.0.0.1 255.0.0.0", "did you mean 10.0.0.0/8?"),
    ("10.0.0.0 255.0.255.0", "is neither an address nor a network"),
    ("10.0.0.9-10.0.0.1", "isn't a range of addresses"),
    ("10.0.0.1-::1", "isn't a range of addresses"),
    ("010.0.0.1", "is neither an address nor a network"),
    ("localhost", "is neither an address nor a network"),
    (["10.0.0.1 10.0.0.2"], "contains several"),
)

NAMES = (
    ("Example.COM", "example.com"),
    ("example.com.", "example.com"),
    ("müller.example", "xn--mller-kva.example"),
    ("MyApp", "myapp"),
)

NO_NAMES = (
    ("https://example.com/", "the host in it is example.com"),
    ("example.com:80", "the host in it is example.com"),
    ("größe", "not a valid app name"),
    ("../x", "not a valid app name"),
    ("a b", "not a valid app name"),
)


class SpellingTests(SynchronousTestCase):
    def test_unambiguous_spellings_are_accepted(self) -> None:
        for key, text, wanted in READ:
            with self.subTest(f"{key} {text}"):
                app = changed_app("site", APP, {key: text})
                field = "".join(f"_{c.lower()}" if c.isupper() else c for c in key)
                self.assertEqual(getattr(app, field), wanted)

    def test_ambiguous_and_invalid_spellings_are_rejected(self) -> None:
        """Ambiguous and invalid spellings are rejected with the reason."""
        for key, text, words in REFUSED:
            with self.subTest(f"{key} {text}"):
                error = self.assertRaises(InvalidError, changed_app, "site", APP, {key: text})
                self.assertIn(words, error.faults[0].problem)

    def test_networks_are_normalized_to_cidr(self) -> None:
        """Netmasks, ranges and IPv4-mapped addresses are normalized to CIDR networks."""
        for text, wanted in NETWORKS:
            with self.subTest(str(text)):
                app = changed_app("site", APP, {"deny": text})
                self.assertEqual(app.deny, wanted)
                self.assertEqual(changed_app("site", APP, {"deny": wanted}).deny, wanted)

    def test_invalid_and_misleading_networks_are_rejected(self) -> None:
        """Invalid networks, and those that would match too much or too little, are rejected."""
        for text, words in NO_NETWORKS:
            with self.subTest(str(text)):
                error = self.assertRaises(InvalidError, changed_app, "site", APP, {"deny": text})
                self.assertIn(words, error.faults[0].problem)

    def test_doors_are_closed(self) -> None:
        """A denied client is blocked, however the network or its address is spelled."""
        for text in ("127.0.0.0 255.0.0.0", "::ffff:127.0.0.1", "127.0.0.1-127.0.0.9"):
            deny = changed_app("site", APP, {"deny": text}).deny
            self.assertFalse(AddressRules((), deny).allows("127.0.0.1"), text)
            self.assertFalse(AddressRules((), deny).allows("::ffff:127.0.0.1"), text)

    def test_bracketed_ipv6_address_is_not_taken_for_a_json_list(self) -> None:
        """A bracketed IPv6 address is distinguished from a JSON list."""
        for text in ("[::1]:11620", '["[::1]:11620"]', "http://[::1]:11620/"):
            (found,) = changed_app("site", REMOTE, {"upstreams": text}).upstreams
            self.assertEqual(found.address, "[::1]:11620")

    def test_app_names_are_normalized_like_host_names(self) -> None:
        for text, wanted in NAMES:
            self.assertEqual(parse_app_name(text), wanted)
            plain = {"apps": {text: {"cwd": "/srv", "port": 3001}}}
            self.assertEqual(list(check_document(plain).apps), [wanted])
        for text, words in NO_NAMES:
            error = self.assertRaises(ValueError, parse_app_name, text)
            self.assertIn(words, str(error))

    def test_two_spellings_of_the_same_app_name_conflict(self) -> None:
        plain = {name: {"cwd": "/srv", "port": 3001} for name in ("a.example", "A.example")}
        error = self.assertRaises(InvalidError, check_document, {"apps": plain})
        self.assertIn("is the same as the existing app a.example", str(error))
