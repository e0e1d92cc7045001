"""Facts about an app's environment variables."""

from __future__ import annotations

import msgspec


class VariableFacts(msgspec.Struct, frozen=True, kw_only=True):
    pass
