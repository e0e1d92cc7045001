"""The result of watching a release after the switch."""

from __future__ import annotations

from typing import Literal

import msgspec

VerdictState = Literal["watching", "passed", "regressed", "failing", "inconclusive", "interrupted"]
RollbackState = Literal["none", "running", "done", "withheld", "failed"]


class ReleaseVerdict(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """How a deployment's release compares with the previous one.

    :ivar state: ``inconclusive`` as with too little traffic; ``interrupted`` if it ended early;
        ``failing`` if the app has begun to fail, but no comparison ties that to the release.
    :ivar summary: sentences for people: what was measured, and what became of the rollback.
    :ivar rollback: the automatic rollback; ``none`` without a regression, or if that was withdrawn.
    :ivar extended: whether the watch has outlasted ``releaseWatch`` for lack of requests.
    """

    state: VerdictState
    summary: str
    rollback: RollbackState = "none"
    extended: bool = False

    @property
    def is_awaited(self) -> bool:
        """Whether ``--wait`` goes on."""
        return (self.state == "watching" and not self.extended) or self.rollback == "running"

    def abandoned(self) -> ReleaseVerdict:
        """Return the verdict that remains when its watch no longer runs."""
        if self.state == "watching":
            summary = "The watch ended early."
            return ReleaseVerdict(state="interrupted", summary=summary)
        if self.rollback == "running":
            summary = f"{self.summary} It was interrupted."
            return msgspec.structs.replace(self, summary=summary, rollback="failed")
        return self

    @property
    def label(self) -> str:
        """A word or two for a table."""
        return "rolled back" if self.rollback == "done" else self.state
