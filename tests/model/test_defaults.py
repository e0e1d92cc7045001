"""Defaults reach every app, however it was added, unless a user has chosen another value."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import BY_HAND, to_plain
from ood.model.schema import APP_KEYS
from ood.model.schema.checks import parse_document
from ood.model.schema.key import values_with_defaults

KEYS = ("autoRollback", "minimumReleaseAge")
THREE_DAYS = 3 * 86_400_000


def in_effect(**stored: Any) -> list[Any]:
    """Return an app's values once it has been read, written and read again."""
    document = parse_document({"apps": {"shop": {"port": 3001, **stored}}})
    app = parse_document(to_plain(document)).app("shop")
    return [values_with_defaults(app, APP_KEYS)[key] for key in KEYS]


class DefaultTests(SynchronousTestCase):
    def test_any_app_rolls_back_and_one_from_npm_waits_for_young_versions(self) -> None:
        self.assertEqual(in_effect(cwd="/srv/shop", script="server.js"), [True, 0])
        self.assertEqual(in_effect(source="npm:shop"), [True, THREE_DAYS])

    def test_users_values_stay(self) -> None:
        values = {"autoRollback": False, "minimumReleaseAge": 0}
        self.assertEqual(in_effect(source="npm:shop", **values), [False, 0])

    def test_users_values_stay_that_were_the_defaults_of_an_earlier_release(self) -> None:
        marks = dict.fromkeys(KEYS, BY_HAND)
        self.assertEqual(in_effect(source="npm:shop", origins=marks), [False, 0])
