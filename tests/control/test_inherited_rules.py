"""A new app gets the access rules of the deleted app whose data it inherits."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.inherited_rules import with_rules_of_deleted_app
from ood.model.document import App, Document
from tests.control.test_rule_edits import OFFICE, USERS, app_with


def added_again(former: dict[str, Any], given: dict[str, Any], **others: App) -> App:
    deleted = {"a": app_with(former), "gone": App(allow=(OFFICE,))}
    document = Document(apps=others)
    return with_rules_of_deleted_app(document, "a", app_with(given), given, deleted.get)[0]


class InheritanceTests(SynchronousTestCase):
    def test_every_access_rule_returns_and_no_other_setting(self) -> None:
        rules = {
            **USERS, "basicAuthPaths": "/a", "allow": OFFICE, "deny": "10.1.0.1", "private": True,
            "rules./b": "deny=all", "forwardAuth./": "sso/verify", "clientCa": "/ca.pem",
        }  # fmt: skip
        self.assertEqual(app_with(rules), added_again({**rules, "instances": 3}, {}, sso=App()))

    def test_rules_that_are_given_add_up_with_them(self) -> None:
        former = {"allow": OFFICE, "deny": "::1", "rules": {"/a": "deny=::2 bodyLimit=1M"}}
        given = {"allow": "::/0", "deny": "::3", "rules": {"/a": "deny=::4"}}
        both = {"allow": "::/0", "deny": "::1,::3", "rules./a": "deny=::2,::4 bodyLimit=1M"}
        self.assertEqual(app_with(both), added_again(former, given))

    def test_app_is_private_if_its_authentication_server_is_gone(self) -> None:
        self.assertEqual(app_with({"private": True}), added_again({"forwardAuth./": "sso/x"}, {}))

    def test_component_stays_with_a_parent_that_protected_it(self) -> None:
        self.assertEqual("gone", added_again({"partOf": "gone"}, {}).part_of)
        self.assertIsNone(added_again({"partOf": "shop"}, {}, shop=App()).part_of)
