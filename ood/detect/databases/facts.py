"""Facts about an app's databases."""

from __future__ import annotations

import msgspec


class DatabaseFacts(msgspec.Struct, frozen=True, kw_only=True):
    pass
