"""Facts about an app's tables."""

from __future__ import annotations

import msgspec


class SchemaFacts(msgspec.Struct, frozen=True, kw_only=True):
    pass


class StartupFacts(msgspec.Struct, frozen=True, kw_only=True):
    pass
