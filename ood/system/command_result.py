"""The result of a command that has ended."""

from __future__ import annotations

from dataclasses import dataclass
from signal import Signals


@dataclass(frozen=True, kw_only=True)
class CommandResult:
    """The exit status and last output of a finished command.

    :ivar status: its exit status; None if it was killed or timed out.
    :ivar signal: the signal that killed it, unless it timed out.
    :ivar timeout_seconds: the time that it was given.
    :ivar lines: its last lines of output.
    """

    status: int | None = None
    signal: int | None = None
    timed_out: bool = False
    timeout_seconds: float = 0.0
    lines: tuple[str, ...] = ()

    @property
    def fault(self) -> str:
        """The failure for a message, such as ``exited with status 1``; empty after a success."""
        if self.timed_out:
            seconds = self.timeout_seconds
            limit = f"{seconds:g} seconds" if seconds < 60 else f"{seconds / 60:g} minutes"
            return f"took longer than {limit}"
        if self.signal is not None:
            names = {known.value: known.name for known in Signals}
            return f"was killed by {names.get(self.signal, f'signal {self.signal}')}"
        return f"exited with status {self.status}" if self.status else ""

    def describe_failure(self, subject: str) -> str:
        """Return a sentence with the fault and the last line of output; empty after a success."""
        return ": ".join((f"{subject} {self.fault}", *self.lines[-1:])) if self.fault else ""
