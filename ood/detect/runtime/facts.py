"""Facts about a running app."""

from __future__ import annotations

import msgspec


class RuntimeFacts(msgspec.Struct, frozen=True, kw_only=True):
    pass
