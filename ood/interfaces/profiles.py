"""CPU profiles of apps."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.monitoring.profiles import CpuProfile, RecordedProfile


class IProfiles(Interface):
    """Records CPU profiles of the workers on this machine."""

    def latest(app: str) -> CpuProfile | None:
        """Return an app's latest profile, whether automatic or requested."""

    def record(app: str, seconds: float) -> Deferred[RecordedProfile]:
        """Profile an app's busiest process.

        :raises ConflictError: it has none that can be profiled now.
        :raises WorkerError: the process didn't deliver a profile.
        """
