"""Decides whether a worker has died, and whether, and when, it is restarted."""

from __future__ import annotations

import signal
from collections.abc import Collection
from dataclasses import dataclass

DELAY_MAX_SECONDS = 15.0
"""Maximum restart delay, which bounds how long a repaired app stays down."""
DELAY_MIN_SECONDS = 0.01
"""Shortest pause after an early death, to prevent a busy loop."""
LOOP_SECONDS = 15.0
"""Repeated exits within this time count as a crash loop, whatever minUptime is."""
JITTER = 0.25
"""Random variation of the delay, so that workers that died together don't restart together."""
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""Signals that init, a shell or a container runtime uses to stop a process."""


def is_clean_stop(
    code: int | None, number: int | None, sent: Collection[int], *, thrown: bool
) -> bool:
    """Whether a worker that was being stopped ended as requested, not by an error.

    :param code: its exit status, if it exited; any is accepted after a signal.
    :param number: the signal that ended it, if one did.
    :param sent: the signals that ood had sent it.
    :param thrown: whether an uncaught exception ended it.
    """
    if number is not None:
        return number in sent or number in STOP_SIGNALS
    return not thrown and (code == 0 or bool(sent))


@dataclass(frozen=True)
class RestartLimits:
    """The settings that govern restarts and backoff after a worker's death.

    :ivar min_uptime: seconds; a shorter uptime is an early death.
    :ivar max_restarts: consecutive early deaths after which the worker is ``errored``.
    :ivar first_delay: seconds of the first pause; it doubles.
    :ivar autorestart: whether to restart at all.
    :ivar min_delay: seconds of the shortest pause after any death.
    """

    min_uptime: float = 1.0
    max_restarts: int = 16
    first_delay: float = 0.1
    autorestart: bool = True
    min_delay: float = 0.0


@dataclass(frozen=True)
class RestartHistory:
    """Counts of a worker slot's recent deaths, for backoff and crash loop detection.

    :ivar early_deaths: consecutive early deaths.
    :ivar short_runs: consecutive later deaths, but within :data:`LOOP_SECONDS`.
    """

    early_deaths: int = 0
    short_runs: int = 0


@dataclass(frozen=True)
class WorkerExit:
    """The facts about a dead worker that decide when it is restarted.

    :ivar started: time of the worker's start, on the monotonic clock.
    :ivar was_online: whether it ever answered.
    """

    started: float
    was_online: bool


@dataclass(frozen=True)
class RestartDecision:
    """The decision whether, and after what delay, to restart a dead worker.

    :ivar history: replaces the previous history.
    :ivar delay: seconds to wait; None means: leave it stopped.
    :ivar state: the worker's state until then.
    """

    history: RestartHistory
    delay: float | None
    state: str


def decide_restart(
    history: RestartHistory, death: WorkerExit, now: float, limits: RestartLimits, jitter: float
) -> RestartDecision:
    """Decide whether and when to restart a dead worker; ``jitter`` is random, from 0 to 1."""
    if not limits.autorestart:
        return RestartDecision(history, None, "stopped")
    uptime = now - death.started
    if death.was_online and uptime >= limits.min_uptime:
        short_runs = history.short_runs + 1 if uptime < LOOP_SECONDS else 0
        if short_runs >= limits.max_restarts:
            delay = max(DELAY_MAX_SECONDS, limits.min_delay)
            return RestartDecision(
                RestartHistory(early_deaths=short_runs, short_runs=short_runs), delay, "errored"
            )
        state = "waiting-restart" if limits.min_delay else "launching"
        return RestartDecision(RestartHistory(short_runs=short_runs), limits.min_delay, state)
    early_deaths = history.early_deaths + 1
    doubled = max(limits.first_delay, DELAY_MIN_SECONDS) * 2.0 ** min(early_deaths - 1, 30)
    varied = min(doubled, DELAY_MAX_SECONDS) * (1 - JITTER + 2 * JITTER * jitter)
    if early_deaths >= limits.max_restarts:
        return RestartDecision(
            RestartHistory(early_deaths), max(DELAY_MAX_SECONDS, limits.min_delay), "errored"
        )
    delay = max(min(varied, DELAY_MAX_SECONDS), limits.min_delay)
    return RestartDecision(RestartHistory(early_deaths), delay, "waiting-restart")
