"""Delays messages that later ones may make redundant.

An idle follower learns the commit index from a dedicated heartbeat. With sequential commands that
would cost two messages and two replies per command, although the next command's entries carry the
same index a moment later. So the heartbeat is delayed briefly, and dropped if superseded.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.raft.core.types import Append, Heartbeat, Message

# Maximum delay before a follower learns of a commit; reads on the follower wait for it.
COMMIT_DELAY_SECONDS = 0.002


class Outbox:
    """Sends Raft messages, and briefly delays those that later ones may make redundant.

    :param send: sends messages.
    :ivar sent: number of messages sent.
    """

    def __init__(self, clock: IReactorTime, send: Callable[[Sequence[Message]], object]) -> None:
        self.sent = 0
        self._clock = clock
        self._send = send
        self._held: dict[str, Heartbeat] = {}
        self._timer: IDelayedCall | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """Send messages, but delay those that only carry a commit index."""
        now: list[Message] = []
        for message in messages:
            if isinstance(message, Heartbeat) and not message.round:
                self._hold(message)
                continue
            if isinstance(message, Append | Heartbeat):
                self._held.pop(message.target, None)
            now.append(message)
        if now:
            self.sent += len(now)
            self._send(now)

    def _hold(self, message: Heartbeat) -> None:
        self._held[message.target] = message
        if self._timer is None:
            self._timer = self._clock.callLater(COMMIT_DELAY_SECONDS, self._release)

    def _release(self) -> None:
        self._timer = None
        held, self._held = self._held, {}
        if held:
            self.sent += len(held)
            self._send(list(held.values()))

    def stop(self) -> None:
        """Drop delayed messages."""
        self._held.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
