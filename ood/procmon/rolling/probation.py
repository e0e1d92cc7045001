"""Ends a new worker's probation as soon as waiting any longer could prove nothing."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Container
from enum import Enum

import msgspec

from ood.procmon.endpoints.calls import NoReplyError
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.workers.worker import Worker
from ood.system.processes import has_busy_thread

POLL_SECONDS = 0.025
"""Interval between looks at the worker; each takes under a millisecond."""
ANSWER_SECONDS = 0.25
"""A worker that takes longer to answer is busy."""
ANSWER_BYTES_MAX = 16
"""Enough for each word of :class:`Activity`."""


class Activity(Enum):
    """What a worker on probation is doing."""

    UNKNOWN = "unknown"
    """It runs something that ood can't observe."""
    BUSY = "busy"
    """Work is under way, or a timer is due within the probation."""
    TICKING = "ticking"
    """Only intervals are due, which have all run before: its start is over, but it may yet fail."""
    SETTLED = "settled"
    """Nothing is under way or due."""


_ANSWER = msgspec.json.Decoder(Activity)  # noqa: TID251 - the preload module's messages


class AskActivity(msgspec.Struct, tag="probation.activity"):
    """Asks a process for its :class:`Activity`, given the rest of the probation."""

    ms: int


class EndProbation(msgspec.Struct, tag="probation.end"):
    """Makes a process remove the hooks with which it observes itself."""


async def watch_probation(
    worker: Worker,
    deadline: float,
    has_failed: Callable[[], bool],
    on_started: Callable[[], Awaitable[None]] | None = None,
) -> bool:
    """Wait until a worker has settled or failed, or until ``deadline``; return whether it settled.

    :param on_started: called once the work of its start, such as a migration, is seen to be over.
    """
    activity = await _until_quiet(
        worker, deadline, has_failed, {Activity.TICKING, Activity.SETTLED}
    )
    if activity is not Activity.UNKNOWN and on_started is not None:
        await on_started()
    if activity is Activity.TICKING:
        activity = await _until_quiet(worker, deadline, has_failed, {Activity.SETTLED})
    for process in worker.joined():
        process.calls.tell(EndProbation())
    if activity is not Activity.SETTLED:
        await worker.app.changes.until(has_failed, deadline)
    return activity is Activity.SETTLED


async def _until_quiet(
    worker: Worker, deadline: float, has_failed: Callable[[], bool], wanted: Container[Activity]
) -> Activity:
    """Return one of the ``wanted`` activities once it is certain; otherwise ``UNKNOWN``."""
    changes, previous = worker.app.changes, Activity.BUSY
    clock = changes.clock
    while len(joined := worker.joined()) == 1 and not has_failed() and clock.seconds() < deadline:
        activity = await _activity(joined[0], deadline - clock.seconds())
        if activity is Activity.UNKNOWN:
            break
        # One look isn't enough: work may just be passing between a thread and the event loop.
        if activity is previous and activity in wanted:
            return activity if worker.tree.runs_only(joined[0].pid) else Activity.UNKNOWN
        previous = activity
        await changes.until(has_failed, min(clock.seconds() + POLL_SECONDS, deadline))
    return Activity.UNKNOWN


async def _activity(process: JoinedEndpoint, left_seconds: float) -> Activity:
    if has_busy_thread(process.pid):  # with a hash or WebAssembly, for example
        return Activity.BUSY
    question = AskActivity(math.ceil(1000 * left_seconds))
    try:
        answer = await process.calls.call(question, ANSWER_SECONDS, ANSWER_BYTES_MAX)
        return _ANSWER.decode(answer)
    except NoReplyError:
        return Activity.BUSY
    except msgspec.DecodeError:
        return Activity.UNKNOWN
