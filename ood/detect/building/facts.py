"""Facts about a project's build and start."""

from __future__ import annotations

import msgspec

from ood.detect.request import Start


class BuildFacts(msgspec.Struct, frozen=True, kw_only=True):
    directory: str = ""
    base: str = ""


class ServingFacts(msgspec.Struct, frozen=True, kw_only=True):
    start: Start | None = None
