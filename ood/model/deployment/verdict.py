"""The result of watching a release after the switch."""

from __future__ import annotations

from typing import Literal

import msgspec

VerdictState = Literal["watching", "passed", "regressed", "inconclusive"]
RollbackState = Literal["none", "running", "done", "withheld", "failed"]


class ReleaseVerdict(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """How a deployment's release compares with the previous one.

    :ivar state: ``inconclusive`` if there was too little traffic, or the watch ended early.
    :ivar summary: sentences for people: what was measured, and what became of the rollback.
    :ivar rollback: the automatic rollback; ``none`` without a regression.
    """

    state: VerdictState
    summary: str
    rollback: RollbackState = "none"

    @property
    def is_final(self) -> bool:
        return self.state != "watching" and self.rollback != "running"

    @property
    def label(self) -> str:
        """A word or two for a table."""
        return "rolled back" if self.rollback == "done" else self.state
