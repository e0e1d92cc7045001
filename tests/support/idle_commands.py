"""A stand-in for the service behind ``ood run`` and ``ood shell``."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.errors import UnavailableError
from ood.interfaces import IRunningCommands, LaunchCommand


@implementer(IRunningCommands)
class IdleCommands:
    """Reports that no command is running."""

    def prepare(self, app: str) -> Deferred[LaunchCommand]:
        return fail(UnavailableError("this service runs no commands"))

    def end_all(self, because: str) -> Deferred[bool]:
        return succeed(False)

    def apps(self) -> Sequence[str]:
        return ()

    def releases(self, app: str) -> Sequence[str]:
        return ()

    def end(self, app: str, because: str) -> Deferred[None]:
        return succeed(None)
