"""The home page check that new workers pass before they replace the old ones."""

from __future__ import annotations

from enum import Enum

from ood.errors import WorkerError


class Verification(Enum):
    """The policy for checking new workers' home page before they replace the old ones."""

    SKIP = "skip"
    COMPARE = "compare"
    """The home page must work only if an old worker serves it."""
    REQUIRE = "require"
    """The home page must work: the old release served it before the deployment began."""


class VerificationError(WorkerError):
    """A worker is running, but its home page fails."""
