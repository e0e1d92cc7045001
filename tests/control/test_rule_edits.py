"""Restrictions add up: an edit, a path's rule or a release lifts none as a side effect."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.openings import unasked_openings
from ood.control.settings.provenance import (
    editable_rules,
    with_coming_access_rules,
    with_release,
    with_user_changes,
    without_release,
)
from ood.errors import InvalidError
from ood.model.access.effective import access_at
from ood.model.document import App, Document, to_plain
from ood.model.schema import changed_app, check_app
from ood.model.schema.path_patterns import check_new_access_rules
from ood.model.schema.rule_edits import with_whole_rules
from tests.control.test_provenance import release
from tests.model.test_tightening import CLIENTS, HASH, admitted, deployed, lists, networks

OFFICE = "10.1.0.0/16"
USERS = {"basicAuth.ann": HASH}


def app_with(values: dict[str, Any]) -> App:
    return changed_app("a", App(cwd="/srv", port=3001), values)


def edited(app: App, changes: dict[str, Any]) -> App:
    whole = with_whole_rules(editable_rules(app), changes)
    return with_user_changes(changed_app("a", app, whole), whole)


def admitted_at(app: App, path: str) -> set[str]:
    access = access_at(app, path)
    return admitted(access.allow, access.deny)


class EditTests(SynchronousTestCase):
    RULE = f"allow={OFFICE} rateLimit=1/s rateLimitBurst=5 headers.A=1"

    def assert_becomes(self, changes: dict[str, Any], rule: str) -> None:
        after = edited(app_with({"rules./a": self.RULE}), changes)
        self.assertEqual(app_with({"rules./a": rule} if rule else {}).rules, after.rules)

    def test_setting_one_key_keeps_the_others(self) -> None:
        for key, value in (("rules./a", "bodyLimit=1M"), ("rules./a/", {"bodyLimit": "1M"})):
            self.assert_becomes({key: value}, f"{self.RULE} bodyLimit=1M")
        self.assert_becomes({"rules./a": "headers.B=2"}, f"{self.RULE} headers.B=2")

    def test_one_key_is_removed_by_name_or_by_null(self) -> None:
        for changes in ({"rules./a.rateLimit": None}, {"rules./a": {"rateLimit": None}}):
            self.assert_becomes(changes, f"allow={OFFICE} headers.A=1")
        both = {"rules./a.rateLimit": None, "rules./a.headers.a": None}
        self.assert_becomes(both, f"allow={OFFICE}")

    def test_rule_goes_as_a_whole_or_with_its_last_key(self) -> None:
        self.assert_becomes({"rules./a": None}, "")
        self.assert_becomes(
            {f"rules./a.{key}": None for key in ("allow", "rateLimit", "headers")}, ""
        )

    def test_path_that_ends_like_a_key_is_a_path(self) -> None:
        app = app_with({"rules./a": f"allow={OFFICE}", "rules./a.allow": "bodyLimit=1M"})
        self.assertEqual({"/a": app.rules["/a"]}, edited(app, {"rules./a.allow": None}).rules)


class AddressTests(SynchronousTestCase):
    @given(networks, networks, networks.filter(bool))
    def test_deny_of_a_path_adds_to_the_lists_of_the_app(
        self, allow: list[str], deny: list[str], more: list[str]
    ) -> None:
        app = app_with({**lists(allow, deny), "rules./a": {"deny": more}})
        self.assertEqual(admitted(allow, deny) & admitted((), more), admitted_at(app, "/a"))

    def test_allow_of_a_path_lifts_only_the_denials_that_it_names(self) -> None:
        banned = app_with({"deny": "10.1.0.1", "rules./a": f"allow={OFFICE}"})
        self.assertEqual({"10.1.1.1"}, admitted_at(banned, "/a"))
        closed = app_with({"deny": "all", "rules./a": "allow=all"})
        self.assertEqual({*CLIENTS}, admitted_at(closed, "/a"))

    def test_denying_all_of_ipv4_denies_ipv6_unless_that_is_allowed(self) -> None:
        self.assertEqual(set(), admitted_at(app_with({"deny": "0.0.0.0/0"}), "/"))
        by_path = app_with({"allow": "all", "rules./a": "deny=0.0.0.0/0"})
        self.assertEqual(set(), admitted_at(by_path, "/a"))
        only_ipv6 = app_with({"deny": "0.0.0.0/0", "allow": "::/0"})
        self.assertEqual({"::1", "fd00::1"}, admitted_at(only_ipv6, "/"))


class ProjectTests(SynchronousTestCase):
    CASES: tuple[tuple[dict[str, Any], dict[str, Any]], ...] = (
        ({"rules./a": "rateLimit=1/s"}, {"rules": {"/a": f"allow={OFFICE}"}}),
        ({"rules./a": "deny=192.0.2.1"}, {"rules": {"/a": "deny=10.0.0.1"}}),
        ({"deny": "192.0.2.1"}, {"deny": ["10.0.0.1"]}),
    )

    def test_addresses_that_the_project_refuses_stay_refused(self) -> None:
        for admin, project in self.CASES:
            both = admitted_at(deployed(admin, {}), "/a") & admitted_at(deployed({}, project), "/a")
            later = with_release("a", edited(deployed({}, project), admin), release({}, project))[0]
            early = with_coming_access_rules("a", deployed(admin, {}), deployed(admin, project))
            for app in (deployed(admin, project), later, early):
                self.assertEqual(both, admitted_at(app, "/a"))
                self.assertEqual(deployed(admin, {}), without_release(app))

    def test_paths_that_the_project_protects_need_a_password(self) -> None:
        admin, users = {**USERS, "basicAuthPaths": "/a"}, {"basicAuth": {"dev": HASH}}
        for project in (users, {**users, "basicAuthPaths": ["/b"]}):
            self.assertEqual({"ann"}, access_at(deployed(admin, project), "/b").users)

    def test_project_loosens_no_rule_that_it_adds_to(self) -> None:
        admin = {**USERS, "rules./a": f"allow={OFFICE} rateLimit=1/s"}
        project = {"rules": {"/a": "allow=all basicAuth=off rateLimit=9/s rateLimitBurst=99"}}
        self.assertEqual(to_plain(deployed(admin, {})), to_plain(deployed(admin, project)))


class SideEffectTests(SynchronousTestCase):
    def lost(self, values: dict[str, Any], changes: dict[str, Any], **more: bool) -> list[str]:
        before = Document(apps={"a": app_with(values), "b": App(allow=(OFFICE,))})
        after = before.with_app("a", edited(before.apps["a"], changes))
        losses = unasked_openings(before, after, "a", changes, replaces=more.get("replaces", False))
        return [loss.text for loss in losses]

    def test_opening_that_is_not_asked_for_is_a_loss(self) -> None:
        rule = {"rules./a": f"allow={OFFICE}"}
        cases: list[tuple[dict[str, Any], dict[str, Any], str]] = [
            ({**USERS, "basicAuthPaths": "/a"}, {"basicAuthPaths": "/b"}, "/a is now open"),
            ({"deny": "10.0.0.1"}, {"deny": "10.0.0.2"}, "open to 10.0.0.1"),
            ({"rules./a": "deny=10.0.0.1"}, {"rules./a": "deny=10.0.0.2"}, "open to 10.0.0.1"),
            (rule, {"rules": {"/b": "bodyLimit=1M"}}, "/a is now open"),
            (rule, {"rules": {"/a": "bodyLimit=1M"}}, "/a is now open"),
            (rule, {"rules./a": "match=exact"}, "/a/* is now open"),
            (USERS, {"basicAuth.ann": None}, "without a password"),
            ({"partOf": "b"}, {"partOf": None}, "no longer cover a"),
            ({**rule, "routes./a": "b strip"}, {"routes./b": "b strip"}, "bypassing"),
        ]
        for values, changes, text in cases:
            self.assertIn(text, " ".join(self.lost(values, changes)))

    def test_change_that_asks_for_its_opening_is_no_loss(self) -> None:
        values = {**USERS, "allow": OFFICE, "deny": "10.1.0.1,10.1.0.2", "rules./a": "allow=::1"}
        cases: list[dict[str, Any]] = [
            *({key: None} for key in ("allow", "deny", "basicAuth", "rules./a", "rules")),
            *({"allow": "::1"}, {"deny": "10.1.0.1"}, {"basicAuthPaths": "/b"}, {"instances": 2}),
            *({"rules./b": "basicAuth=off"}, {"rules./a": "allow=all"}, {"basicAuth.bob": HASH}),
        ]
        for changes in cases:
            self.assertEqual([], self.lost(values, changes), changes)
        self.assertEqual([], self.lost(values, {"deny": "10.1.0.3"}, replaces=True))


class PatternTests(SynchronousTestCase):
    def test_new_item_of_any_list_is_one_path(self) -> None:
        values = {"allowRead": ["/srv/a, /srv/b"]}
        self.assertRaises(InvalidError, check_new_access_rules, App(), values)
        check_new_access_rules(App(allow_read=("/srv/a, /srv/b",)), values)
        check_new_access_rules(App(), {"args": ["-c", "ls /srv"], "shared": ["Doe, Jane.txt"]})

    def test_stored_item_with_two_paths_protects_both(self) -> None:
        stored = {"basicAuth": {"ann": HASH}, "basicAuthPaths": ["/admin,%20/shop"]}
        app = check_app("shop", {"cwd": "/srv", "port": 3001, **stored})
        protected = [path for path in ("/", "/admin/a", "/shop") if access_at(app, path).users]
        self.assertEqual(protected, ["/admin/a", "/shop"])

    def test_only_a_new_pattern_is_refused(self) -> None:
        for path in ("/*.pdf", "/users/:id", "/report*", "/admin, /shop", "/admin /shop"):
            for values in (
                {**USERS, "basicAuthPaths": [path]},
                {"rules": {path: "deny=all"}},
                {f"forwardAuth.{path}": "sso/verify"},
            ):
                self.assertRaises(InvalidError, check_new_access_rules, App(), values)
                check_new_access_rules(app_with(values), values)
