"""Suspends the users in a backup, which can't know who has been removed since."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

RESUME = "ood user add NAME --keep-password"


def suspend_users(records: Mapping[str, Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return users' stored records, by name, so that neither a login nor an invitation works."""
    return {
        name: {**record, "suspended": True, "invitation": None} for name, record in records.items()
    }
