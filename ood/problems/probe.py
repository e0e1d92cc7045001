"""A source for troubles that take time to find."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from twisted.internet.defer import CancelledError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import BackgroundService
from ood.common.clock import PeriodicCall
from ood.common.speed import monitoring_clock
from ood.errors import UnavailableError
from ood.model.monitoring.problems import Trouble

HANG_SECONDS = 60.0
"""A check that takes longer hangs, as on a dead network disk."""


class PeriodicProbe(BackgroundService):
    """A monitoring check that runs periodically in the background, never twice at once.

    Calling the probe returns the last result.

    :param clock: the real clock.
    :param seconds: the interval.
    """

    log = Logger()

    def __init__(
        self, clock: IReactorTime, seconds: float, look: Callable[[], Awaitable[Iterable[Trouble]]]
    ) -> None:
        super().__init__()
        self._clock = clock
        self._look = look
        self._periodic = PeriodicCall(monitoring_clock(clock), seconds, self._begin)
        self._began: float | None = None
        self._found: tuple[Trouble, ...] | None = None
        self._error = ""

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._periodic.start()
        self.on_stop(self._periodic.stop)

    def __call__(self) -> tuple[Trouble, ...] | None:
        """Return the troubles that the last check found; None before the first one.

        :raises UnavailableError: the last check has failed, or hangs.
        """
        if self._began is not None and self._clock.seconds() - self._began > HANG_SECONDS:
            raise UnavailableError("the check hangs")
        if self._error:
            raise UnavailableError(self._error)
        return self._found

    def _begin(self) -> None:
        if self._began is None:
            self._began = self._clock.seconds()
            self._background.run("looking for problems", self._run())

    async def _run(self) -> None:
        try:
            self._found, self._error = tuple(await self._look()), ""
        except CancelledError:
            raise
        except Exception as error:
            if not self._error:
                self.log.failure("looking for problems failed")
            self._error = str(error) or type(error).__name__
        finally:
            self._began = None
