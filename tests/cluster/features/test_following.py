"""A stream from another machine is reopened when the machine returns."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.view.fanout import RECONNECT_SECONDS, FanoutClient, StreamFollower
from ood.common.background import Background


class Others:
    """A fake peer whose connection attempts never complete."""

    def __init__(self) -> None:
        self.there = True
        self.begun: list[Deferred[None]] = []
        self.changed: Callable[[], None] = lambda: None

    def names(self) -> list[str]:
        return ["server2"]

    def is_responding(self, _name: str) -> bool:
        return self.there

    def receive(self, *_: object) -> Deferred[None]:
        self.begun.append(Deferred())
        return self.begun[-1]

    def subscribe(self, changed: Callable[[], None]) -> Callable[[], None]:
        self.changed = changed
        return lambda: None


class FollowingTests(SynchronousTestCase):
    """The peer is cut off while a request to it is pending."""

    def setUp(self) -> None:
        self.others, self.clock, self.background = Others(), Clock(), Background()
        self.gone: list[str] = []
        others = cast(FanoutClient, self.others)
        following = StreamFollower(
            others, self.clock, "server2", "/x", print, gone=lambda: self.gone.append("")
        )
        self.background.run("following", following.run())

    def test_follower_reports_a_loss_once_and_reconnects(self) -> None:
        """The follower abandons the request, reports the loss once, and later reconnects."""
        self.others.there = False
        self.others.changed()
        self.assertEqual(self.gone, [])  # the peer may just be restarting
        self.clock.advance(RECONNECT_SECONDS)
        self.assertEqual((len(self.gone), len(self.others.begun)), (1, 1))
        self.others.there = True
        self.clock.advance(RECONNECT_SECONDS)
        self.assertEqual((len(self.gone), len(self.others.begun)), (1, 2))

    def test_stopping_the_follower_logs_no_error(self) -> None:
        self.successResultOf(self.background.stop())
        self.assertEqual(self.flushLoggedErrors(), [])
