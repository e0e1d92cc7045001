"""What ood says about who has access to an app."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from twisted.trial.unittest import SynchronousTestCase

from ood.model.access.summary import describe_access
from ood.model.document import App
from ood.model.schema import changed_app
from tests.model.test_access_changes import OFFICE, PATHS, USERS, apps, refusals


def said(settings: dict[str, Any]) -> str:
    return describe_access(changed_app("shop", App(cwd="/srv", port=3001), settings))


class SummaryTests(SynchronousTestCase):
    def test_password_is_described_by_the_paths_that_need_it(self) -> None:
        off = "basicAuth=off"
        for settings, text in (
            ({}, "every path needs a password"),
            ({"basicAuthPaths": "/admin,/admin/users"}, "only /admin needs a password"),
            ({"basicAuthPaths": "/a,/b"}, "only /a, /b need a password"),
            ({"rules./hook": off}, "every path except /hook needs a password"),
            ({"basicAuthPaths": "/a", "rules./a/b": off}, "only /a (except /a/b) needs a password"),
            ({"rules./": off, "rules./a": "basicAuth=ann"}, "only /a needs a password"),
            ({"rules./": off}, "open to everybody"),
            (
                {"basicAuthPaths": "/*.pdf"},
                "only /*.pdf needs a password; the rules for /*.pdf match only that exact spelling",
            ),
        ):
            self.assertEqual(said({**USERS, **settings}), text)

    def test_other_rules_are_described_without_their_addresses(self) -> None:
        for settings, text in (
            ({"rateLimit": "5"}, "open to everybody"),
            ({"private": True}, "visitors need the private link"),
            ({"deny": OFFICE}, "every path blocks some addresses"),
            (
                {"deny": "192.0.2.1", "rules./a": "allow=192.0.2.0/24"},
                "only /a admits only some addresses; every path blocks some addresses",
            ),
            ({"rules./a": "deny=all"}, "only /a is closed"),
            (
                {**USERS, "rules./a": f"allow={OFFICE}"},
                "every path needs a password; only /a admits only some addresses",
            ),
        ):
            self.assertEqual(said(settings), text)

    def test_component_names_the_app_that_protects_it(self) -> None:
        self.assertEqual(describe_access(App(), ["shop"]), "the access rules of shop apply")

    @given(apps)
    def test_app_is_called_open_only_if_the_proxy_refuses_nobody(self, app: App) -> None:
        text = describe_access(app)
        if text == "open to everybody":
            self.assertEqual(refusals(app), set())
        if text.startswith("every path needs a password") and "closed" not in text:
            self.assertLessEqual({(path, None) for path in PATHS}, refusals(app))
