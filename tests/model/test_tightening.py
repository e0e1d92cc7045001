"""A release may add guards to the administrator's, and never loosens them."""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.provenance import (
    tighten_access_rules,
    with_coming_access_rules,
    with_release,
)
from ood.model.access.effective import access_at
from ood.model.document import App, Document, to_plain
from ood.model.http.passwords import make_hash
from ood.model.schema import changed_app
from ood.proxy.core.rules.networks import AddressRules
from tests.control.test_provenance import NAME, release

HASH = make_hash(b"secret", b"0123456789abcdef")
NETWORKS = ("0.0.0.0/0", "10.0.0.0/8", "10.1.0.0/16", "10.1.1.0/24", "192.0.2.0/24", "fd00::/8")
CLIENTS = ("::1", *(str(ip_network(text)[1]) for text in NETWORKS))
networks = st.lists(st.sampled_from(NETWORKS), max_size=3, unique=True)


def deployed(admin: dict[str, Any], project: dict[str, Any]) -> App:
    app = changed_app("a", App(port=3001, source="/srv/site", release=NAME), admin)
    return with_release("a", app, release({}, project))[0]


def admitted(allow: Any, deny: Any) -> set[str]:
    return set(filter(AddressRules(allow or (), deny or ()).allows, CLIENTS))


def lists(allow: list[str], deny: list[str]) -> dict[str, list[str]]:
    return {key: value for key, value in (("allow", allow), ("deny", deny)) if value}


class TighteningTests(SynchronousTestCase):
    @given(networks, networks, networks.filter(bool), networks)
    def test_rule_admits_the_addresses_that_both_admit(
        self, allow: list[str], deny: list[str], wanted: list[str], unwanted: list[str]
    ) -> None:
        app = deployed(lists(allow, deny), {"rules": {"/a": lists(wanted, unwanted)}})
        rule = access_at(app, "/a")
        both = admitted(allow, deny) & admitted(wanted, unwanted)
        self.assertEqual(both, admitted(rule.allow, rule.deny))

    @given(networks, networks.filter(bool))
    def test_allow_makes_no_exception_from_deny(self, deny: list[str], wanted: list[str]) -> None:
        app = deployed(lists([], deny), {"allow": wanted})
        self.assertEqual(admitted((), deny) & admitted(wanted, ()), admitted(app.allow, app.deny))

    def test_loosening_values_are_not_used(self) -> None:
        admin = {
            "basicAuth.ann": HASH, "rateLimit": "10/s", "bodyLimit": "1M", "responseTimeout": "5s",
            "headers.X-Frame-Options": "DENY", "rules./login": "rateLimit=5/m",
            "requestHeaders.X-Role": "guest",
        }  # fmt: skip
        before = {**to_plain(deployed(admin, {})), "origins": None}
        for project in (
            {"basicAuth": {"eve": HASH}},
            {"basicAuthPaths": ["/nothing"]},
            {"rateLimitBurst": 1000},
            {"rateLimitAllow": ["all"]},
            {"maintenanceAllow": ["all"]},
            {"tls": "passthrough"},
            {"headers": {"x-frame-options": ""}},
            {"requestHeaders": {"x_role": "admin"}},
            {"rules": {"/": "basicAuth=off rateLimit=off bodyLimit=off responseTimeout=0"}},
            {"rules": {"/a": "rateLimit=1/s rateLimitBurst=99 bodyLimit=2M"}},
            {"rules": {"/login/x": "rateLimit=1/s"}},
            {"rules": {"*.html": {"headers": {"x-frame-options": ""}}}},
        ):
            after = {**to_plain(deployed(admin, project)), "origins": None}
            self.assertEqual(before, after, project)

    def test_error_pages_are_used_only_while_no_content_is_hidden(self) -> None:
        pages = {"401": "private/a.html"}
        for admin in (
            {"basicAuth.ann": HASH}, {"allow": "10.0.0.0/8"}, {"deny": "10.0.0.0/8"},
            {"clientCa": "/ca.pem"}, {"rules./a": "allow=10.0.0.0/8"}, {"partOf": "b"},
        ):  # fmt: skip
            self.assertEqual({}, deployed(admin, {"errorPages": pages}).error_pages, admin)
        self.assertEqual(pages, deployed({"rateLimit": "5/s"}, {"errorPages": pages}).error_pages)

    def test_tighter_values_are_used(self) -> None:
        admin = {"basicAuth.ann": HASH, "basicAuth.bob": HASH, "rules./a": "basicAuth=bob",
                 "rateLimit": "10/s", "bodyLimit": "1M"}  # fmt: skip
        tight = "basicAuth=ann rateLimit=5/m bodyLimit=1K"
        app = deployed(admin, {"rules": {"/b": tight, "/a/b": "basicAuth=ann,bob"}})
        self.assertEqual(changed_app("a", app, {"rules./b": tight}).rules["/b"], app.rules["/b"])
        self.assertEqual(("bob",), app.rules["/a/b"].basic_auth)

    def test_guard_added_to_the_stored_document_is_not_loosened(self) -> None:
        project = {"basicAuth": {"dev": HASH}, "rules": {"/": "basicAuth=off allow=all"}}
        admin = {"basicAuth.ann": HASH, "allow": "192.0.2.0/24"}
        edited = Document(apps={"a": changed_app("a", deployed({}, project), admin)})
        tight = tighten_access_rules(edited)
        self.assertEqual(deployed(admin, project), tight.apps["a"])
        self.assertIs(tight, tighten_access_rules(tight))

    def test_project_keeps_its_own_guards_and_exceptions(self) -> None:
        project = {"basicAuth": {"dev": HASH}, "rules": {"/hook": "basicAuth=off"}}
        app = deployed({"deny": "192.0.2.0/24"}, project)
        self.assertEqual((["dev"], ()), (list(app.basic_auth), app.rules["/hook"].basic_auth))


class ComingGuardTests(SynchronousTestCase):
    def during(self, admin: dict[str, Any], old: dict[str, Any], new: dict[str, Any]) -> App:
        """Return the app during a switch, which must leave no trace whichever way it ends."""
        app = with_coming_access_rules("a", deployed(admin, old), deployed(admin, new))
        for project in (old, new):
            after = with_release("a", app, release({}, project))[0]
            self.assertEqual(deployed(admin, project), after)
        return app

    def test_paths_of_both_releases_need_a_password(self) -> None:
        users = {"basicAuth": {"dev": HASH}}
        first, second = ({**users, "basicAuthPaths": [path]} for path in ("/a", "/b"))
        for old, new, paths in (
            ({}, first, ("/a",)), (first, {}, ("/a",)), (first, second, ("/a", "/b")),
            (first, users, ()), (users, first, ()),
        ):  # fmt: skip
            app = self.during({}, old, new)
            self.assertEqual((["dev"], paths), (list(app.basic_auth), app.basic_auth_paths))

    def test_new_rules_close_paths_and_open_none(self) -> None:
        old = {"basicAuth": {"dev": HASH}, "rules": {"/a": "bodyLimit=1K"}}
        rules = {"/a": "allow=10.0.0.0/8", "/b": "basicAuth=off", "/c": "basicAuth=eve"}
        app = self.during(
            {"deny": "10.1.0.0/16"}, old, {"basicAuth": {"eve": HASH}, "rules": rules}
        )
        rule = app.rules["/a"]
        self.assertEqual(({"10.0.0.1"}, 1024), (admitted(rule.allow, rule.deny), rule.body_limit))
        self.assertNotIn("/b", app.rules)
        self.assertEqual((["dev"], ("dev",)), (list(app.basic_auth), app.rules["/c"].basic_auth))

    def test_new_address_lists_apply(self) -> None:
        new = {"allow": ["10.0.0.0/8"], "deny": ["10.1.1.0/24"]}
        app = self.during({}, {"deny": ["10.1.0.0/16"]}, new)
        self.assertEqual({"10.0.0.1"}, admitted(app.allow, app.deny))

    def test_release_without_new_guards_changes_nothing(self) -> None:
        old = {"basicAuth": {"dev": HASH}, "rules": {"/a": "allow=10.0.0.0/8"}}
        new = {**old, "instances": 3, "rules": {"/a": "allow=10.0.0.0/8", "/b": "bodyLimit=1K"}}
        app = deployed({}, old)
        self.assertIs(app, with_coming_access_rules("a", app, deployed({}, new)))
