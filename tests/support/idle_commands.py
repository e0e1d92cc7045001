"""A stand-in for the service behind ``ood run`` and ``ood shell``."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.interfaces import IRunningCommands


@implementer(IRunningCommands)
class IdleCommands:
    """Reports that no command is running."""

    def apps(self) -> Sequence[str]:
        return ()

    def releases(self, app: str) -> Sequence[str]:
        return ()

    def end(self, app: str, because: str) -> Deferred[None]:
        return succeed(None)
