"""What a change of routes, or of the number of sites, is said to open."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.access.route_changes import route_access_warnings
from ood.model.document import App, Document
from ood.model.schema import changed_app

OFFICE = "allow=192.0.2.0/24"
GUARDED = {"routes./admin": "panel strip", "rules./admin": OFFICE}
PART = App(part_of="shop", domains=("panel.example",))


def said(before, change, panel):
    old = changed_app("shop", App(cwd="/srv", port=3001), before)
    document = Document(apps={"shop": old, "panel": panel})
    return route_access_warnings(
        document, document.with_app("shop", changed_app("shop", old, change))
    )


class SideOpeningTests(SynchronousTestCase):
    def test_route_that_moves_away_from_its_guard_is_named(self):
        change = {"routes./admin": None, "routes./tools": "panel strip"}
        self.assertEqual(
            ["shop/tools is routed to panel, bypassing the access rules of shop/admin."],
            said(GUARDED, change, App()),
        )

    def test_second_route_past_the_guard_of_one_page_is_named(self):
        before = {"routes./admin": "panel strip", "rules./admin/users": OFFICE}
        self.assertEqual(
            ["shop/tools is routed to panel, bypassing the access rules of shop/admin/users."],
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
                ["The access rules of shop/admin no longer cover panel on its own domains."],
                said(GUARDED, {"routes./admin": route}, PART),
            )

    def test_part_that_stays_closed_is_not_mentioned(self):
        self.assertEqual([], said(GUARDED, {"routes./admin": None}, App(part_of="shop")))
        whole = {"routes./admin": "panel strip", "allow": "192.0.2.0/24"}
        self.assertEqual([], said(whole, {"routes./admin": None}, PART))

    def test_internal_app_that_becomes_the_only_site_is_named(self):
        for panel, count in ((App(), 1), (App(domains=("panel.example",)), 0)):
            before = Document(apps={"shop": App(), "panel": panel})
            sentences = route_access_warnings(before, before.with_app("shop", App(type="worker")))
            self.assertEqual(count, len(sentences))
