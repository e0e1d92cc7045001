"""The interface through which a cluster permits a member to start an app's processes."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Protocol

from ood.common.locks import ClusterLock


class StartPermits(Protocol):
    """Decides whether a cluster member may start an app's workers or run a job."""

    def awaited(self, name: str) -> str:
        """Return what an app's new processes have to wait for; empty if they may start."""

    async def claim_run(
        self, name: str, wanted: Callable[[datetime | None], bool]
    ) -> ClusterLock | None:
        """Wait for a job's cluster lock, and record the run for all machines.

        :param wanted: called with the start of the last run on any machine, once the document is
            known to be current. If it returns False, the result is None.
        """

    def resume_run(self, name: str) -> ClusterLock:
        """Return the lock for a run that an earlier ood has started."""
