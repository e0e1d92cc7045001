"""Notices when a firewall or an administrator changes the nftables ruleset."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress

from twisted.internet.interfaces import IDelayedCall, IReactorFDSet, IReactorTime

from ood.net.interfaces import NetlinkWatch
from ood.system.sandbox.nftables import CHANGES, NETLINK_NETFILTER

RETRY_SECONDS = 2.0
"""Longest interval between repairs, for rules that couldn't be written."""
PAUSE_SECONDS = 0.05
"""Shortest interval: a program such as fail2ban may make thousands of changes in a row."""


class RulesetWatch:
    """Calls ``repair`` whenever the nftables ruleset changes, and also at intervals."""

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, repair: Callable[[], None]
    ) -> None:
        self._reactor, self._clock, self._repair = reactor, clock, repair
        self._watch: NetlinkWatch | None = None
        self._timer: IDelayedCall | None = None
        self._paused_until = -math.inf

    def start(self) -> None:
        with suppress(OSError):  # without root or nftables, there are no rules either
            self._watch = NetlinkWatch(self._reactor, self._changed, NETLINK_NETFILTER, CHANGES)
        self._schedule(RETRY_SECONDS)

    def stop(self) -> None:
        if self._watch is not None:
            self._watch.stop()
            self._watch = None
        self._cancel()

    def _changed(self) -> None:
        self._schedule(max(0, self._paused_until - self._clock.seconds()))

    def _run(self) -> None:
        self._schedule(RETRY_SECONDS)
        self._repair()
        self._paused_until = self._clock.seconds() + PAUSE_SECONDS

    def _schedule(self, seconds: float) -> None:
        self._cancel()
        self._timer = self._clock.callLater(seconds, self._run)

    def _cancel(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
