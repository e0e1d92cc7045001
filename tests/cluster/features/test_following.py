"""What another machine sends is read again whenever it is back."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.view.machines import RECONNECT_SECONDS, OtherMachines, StreamFollower
from ood.common.background import Background


class Others:
    """One machine, to which a connection is being made."""

    def __init__(self) -> None:
        self.there = True
        self.begun: list[Deferred[None]] = []
        self.changed: Callable[[], None] = lambda: None

    def names(self) -> list[str]:
        return ["server2"]

    def answers(self, _name: str) -> bool:
        return self.there

    def receive(self, *_: object) -> Deferred[None]:
        self.begun.append(Deferred())
        return self.begun[-1]

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        self.changed = changed
        return lambda: None


class FollowingTests(SynchronousTestCase):
    """A machine that is cut off while it is asked."""

    def setUp(self) -> None:
        self.others, self.clock, self.background = Others(), Clock(), Background()
        self.gone: list[str] = []
        others = cast(OtherMachines, self.others)
        following = StreamFollower(
            others, self.clock, "server2", "/x", print, gone=lambda: self.gone.append("")
        )
        self.background.run("following", following.run())

    def test_again(self) -> None:
        """It is waited for no longer, missed once, and asked again when it is back."""
        self.others.there = False
        self.others.changed()
        self.assertEqual(self.gone, [])  # it may just start anew
        self.clock.advance(RECONNECT_SECONDS)
        self.assertEqual((len(self.gone), len(self.others.begun)), (1, 1))
        self.others.there = True
        self.clock.advance(RECONNECT_SECONDS)
        self.assertEqual((len(self.gone), len(self.others.begun)), (1, 2))

    def test_end(self) -> None:
        """Whoever follows can end at any time, and nothing is said to have failed."""
        self.successResultOf(self.background.stop())
        self.assertEqual(self.flushLoggedErrors(), [])
