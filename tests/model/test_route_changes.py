"""What a change of routes is said to open."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.access.route_changes import bypassed_rules
from ood.model.document import App, Document
from ood.model.schema import changed_app

OFFICE = "allow=192.0.2.0/24"
GUARDED = {"routes./admin": "panel strip", "rules./admin": OFFICE}
PART = App(part_of="shop", domains=("panel.example",))


def said(before, change, panel):
    old = changed_app("shop", App(cwd="/srv", port=3001), before)
    document = Document(apps={"shop": old, "panel": panel})
    after = document.with_app("shop", changed_app("shop", old, change))
    return list(bypassed_rules(document, after, "shop"))


class SideOpeningTests(SynchronousTestCase):
    def test_route_that_moves_away_from_its_guard_is_named(self):
        change = {"routes./admin": None, "routes./tools": "panel strip"}
        self.assertEqual(
            ["shop/tools is routed to panel, bypassing the access rules of shop/admin"],
            said(GUARDED, change, App()),
        )

    def test_second_route_past_the_guard_of_one_page_is_named(self):
        before = {"routes./admin": "panel strip", "rules./admin/users": OFFICE}
        self.assertEqual(
            ["shop/tools is routed to panel, bypassing the access rules of shop/admin/users"],
            said(before, {"routes./tools": "panel strip"}, App()),
        )

    def test_route_that_is_as_guarded_or_leads_elsewhere_is_not_mentioned(self):
        change = {"routes./tools": "panel strip", "rules./tools": OFFICE}
        self.assertEqual([], said(GUARDED, change, PART))
        before = {"routes./admin": "panel", "rules./admin": OFFICE}
        self.assertEqual([], said(before, {"routes./public": "panel"}, PART))

    def test_part_that_loses_its_guards_with_its_route_is_named(self):
        for route in (None, "panel"):
            self.assertEqual(
                ["the access rules of shop/admin no longer cover panel on its own domains"],
                said(GUARDED, {"routes./admin": route}, PART),
            )

    def test_part_that_stays_closed_is_not_mentioned(self):
        self.assertEqual([], said(GUARDED, {"routes./admin": None}, App(part_of="shop")))
        whole = {"routes./admin": "panel strip", "allow": "192.0.2.0/24"}
        self.assertEqual([], said(whole, {"routes./admin": None}, PART))
