"""What a change of guards is said to open."""

from __future__ import annotations

from hypothesis import given, strategies
from twisted.trial.unittest import SynchronousTestCase

from ood.model.access.changes import opened_access_warnings, opened_path_warnings
from ood.model.document import App, Document
from ood.model.http.passwords import make_hash
from ood.model.http.rules import PathRule
from ood.model.http.urlpath import read_target
from ood.model.schema import changed_app
from ood.proxy.core.forward import Peer
from ood.proxy.rules.app_rules import AppRules

HASH = make_hash(b"secret", bytes(16))
USERS = {"basicAuth.ann": HASH, "basicAuth.bob": HASH}
OFFICE = "192.0.2.0/24"


def said(before, change):
    old = changed_app("shop", App(cwd="/srv", port=3001), before)
    return list(opened_path_warnings("shop", old, changed_app("shop", old, change)))


class OpeningTests(SynchronousTestCase):
    def test_rule_that_replaces_the_addresses_of_the_site_is_named(self):
        for rule, whom in (
            ("allow=", "all addresses"),
            ("allow=203.0.113.0/24", "203.0.113.0/24"),
        ):
            sentences = said({"allow": OFFICE}, {"rules./x": rule})
            self.assertEqual([f"shop/x is now open to {whom}."], sentences)

    def test_address_that_a_rule_no_longer_denies_is_named(self):
        sentences = said({"rules./x": "deny=192.0.2.1"}, {"rules./x": "deny=192.0.2.2"})
        self.assertEqual(["shop/x is now open to 192.0.2.1/32."], sentences)

    def test_path_that_is_dropped_from_the_list_is_named(self):
        sentences = said({**USERS, "basicAuthPaths": "/a"}, {"basicAuthPaths": "/b"})
        self.assertEqual(["shop/a is now open without a password."], sentences)

    def test_paths_that_stay_restricted_are_named(self):
        sentences = said(USERS, {"basicAuthPaths": "/admin,/admin/users,/metrics"})
        self.assertEqual(["shop is now open: only /admin, /metrics need a password."], sentences)
        sentences = said({"allow": OFFICE, "rules./a": f"allow={OFFICE}"}, {"allow": None})
        self.assertEqual(["shop is now open to all addresses, except for /a."], sentences)

    def test_user_whom_a_replaced_rule_admits_is_named(self):
        sentences = said({**USERS, "rules./a": "basicAuth=ann"}, {"rules./a": "bodyLimit=1M"})
        self.assertEqual(["shop/a is now open to the user bob."], sentences)

    def test_path_that_a_new_guard_does_not_cover_is_named(self):
        sentences = said({"rules./x": "allow=192.0.2.1"}, {"allow": "192.0.2.2"})
        self.assertEqual(["shop/x stays open to 192.0.2.1/32, because of its own rule."], sentences)

    def test_opening_of_a_site_is_not_repeated_for_its_paths(self):
        sentences = said({"allow": OFFICE, "rules./a": "rateLimit=5"}, {"allow": None})
        self.assertEqual(["shop is now open to all addresses."], sentences)

    def test_tighter_guards_and_other_settings_are_not_mentioned(self):
        before = {**USERS, "allow": OFFICE, "rules./hook": "basicAuth=off"}
        for change in ({"deny": "192.0.2.1"}, {"rules./a": "basicAuth=ann"}, {"instances": 2}):
            self.assertEqual([], said(before, change))

    def test_part_that_leaves_a_guarded_site_is_named(self):
        before = Document(apps={"shop": App(allow=(OFFICE,)), "api": App(part_of="shop")})
        sentences = opened_access_warnings(before, before.with_app("api", App()))
        self.assertEqual(["api: the access rules of shop no longer cover api."], sentences)


PATHS = ("/", "/a", "/a/b", "/a/b/c", "/d")
CLIENTS = ("192.0.2.1", "192.0.2.200", "198.51.100.1", "2001:db8::1")
networks = strategies.lists(
    strategies.sampled_from(("0.0.0.0/0", "::/0", OFFICE, "192.0.2.1/32")), max_size=2, unique=True
).map(tuple)
rules = strategies.builds(
    PathRule,
    allow=strategies.none() | networks,
    deny=strategies.none() | networks,
    basic_auth=strategies.sampled_from((None, (), ("ann",))),
)
apps = strategies.builds(
    App,
    allow=networks,
    deny=networks,
    basic_auth=strategies.just({"ann": HASH}),
    basic_auth_paths=strategies.lists(strategies.sampled_from(PATHS), max_size=2).map(tuple),
    rules=strategies.dictionaries(strategies.sampled_from(PATHS), rules, max_size=3),
)


def refusals(app):
    """Return what an edge refuses: a path with an address, or with None for no password."""
    site, found = AppRules("shop", app), set()
    for text in PATHS:
        path = read_target(text.encode())
        for part in site.rules_at(path):
            if part.needs_password([path]):
                found.add((text, None))
            for client in CLIENTS:
                if part.admit(Peer(client, 1, b"http", 80), counted=True, now=0):
                    found.add((text, client))
    return found


class AgreementTests(SynchronousTestCase):
    @given(apps, apps)
    def test_whatever_an_edge_stops_refusing_is_said_to_be_open(self, before, after):
        sentences = [
            text for text in opened_path_warnings("", before, after) if "is now open" in text
        ]
        named = [text.partition(" is now")[0] for text in sentences]
        for path, client in refusals(before) - refusals(after):
            self.assertTrue(any(path.startswith(prefix) for prefix in named), (path, client))
