"""When new workers have to serve their app's home page before they replace the old ones."""

from __future__ import annotations

from enum import Enum

from ood.errors import WorkerError


class Verification(Enum):
    SKIP = "skip"
    COMPARE = "compare"
    """Only if an old worker serves it."""
    REQUIRE = "require"
    """In any case: the old release served it before the deployment began."""


class VerificationError(WorkerError):
    """A worker is running, but its home page fails."""
