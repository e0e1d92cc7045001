"""Settings still accept their released values and store them the same way."""

from __future__ import annotations

import json
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import OodError
from ood.model.document import to_plain
from ood.model.schema import check_app, check_settings
from tests.compat.surface import assert_only_listed_breaks, released

BASES: dict[str, dict[str, Any]] = {
    "node": {"cwd": "/srv/shop", "port": 3000},
    "worker": {"cwd": "/srv/shop", "type": "worker"},
    "job": {"cwd": "/srv/shop", "type": "job", "schedule": "0 4 * * *"},
    "proxy": {"cwd": "/srv/shop", "port": 3000, "type": "proxy", "upstreams": "127.0.0.1:8080"},
    "static": {"cwd": "/srv/shop", "port": 3000, "type": "static"},
}


def is_stored_as(table: str, key: str, given: object, stored: object) -> bool:
    """Whether a value is accepted, and stored as ``stored``; None stands for a default."""
    try:
        if table == "settings":
            taken: Any = check_settings({key: given})
        else:
            taken = check_app("shop.example", {**BASES[table], key: given})
    except OodError:
        return False
    return stored is None or json.loads(json.dumps(to_plain(taken))).get(key) == stored


class SettingsTests(SynchronousTestCase):
    def test_each_released_value_is_stored_as_before(self) -> None:
        changed = (
            f"{table} {key} {json.dumps(given)}"
            for table, keys in json.loads("\n".join(released("settings.json"))).items()
            for key, values in keys.items()
            for given, stored in values
            if not is_stored_as(table, key, given, stored)
        )
        assert_only_listed_breaks("setting", changed)
