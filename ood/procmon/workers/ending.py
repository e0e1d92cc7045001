"""Drains a worker's connections, and ends its processes."""

from __future__ import annotations

import signal
from collections.abc import Callable, Sequence

from ood.procmon.baseapp import BaseApp
from ood.procmon.endpoints.base import Endpoint
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.system.process import RootProcess
from ood.procmon.system.processtree import ProcessTree

VISIT_SECONDS = 5.0
"""Maximum time between two requests of one visit. A longer one would delay every restart until
people have finished reading a page.
"""
LINGER_SHARE = 0.8
"""Share of a drain's time for clients with a sticky cookie; the rest is for the remaining
requests.
"""
GIVERS_SECONDS = 2.0
"""Time for the proxy to learn that a worker drains, and to stop sending connections."""
LEAVE_SECONDS = 1.0
"""Time for the guard to close servers and send close frames, even on a busy machine."""
POLL_SECONDS = 0.05
"""Polling interval for conditions without notification, such as proxy connections closing."""
LAST_WORDS_SECONDS = 0.25
"""Time for output to arrive after an exit, if a grandchild keeps the pipe open."""
LEFTOVER_SECONDS = 5.0
"""Time for the children of a dead or hanging worker to end."""


async def drain(
    app: BaseApp, root: RootProcess, endpoints: Sequence[Endpoint], *, finishes: bool
) -> None:
    """Drain a worker: return when it has no clients left, or at its timeout.

    :param endpoints: the worker's endpoints, which may change during the drain.
    :param finishes: whether a process finishes its requests after closing its servers, as in Node's
        own cluster.
    """
    clock = app.changes.clock
    deadline = clock.seconds() + app.settings.kill_timeout / 1000

    def exited() -> bool:
        return root.exited

    async def until(true: Callable[[], bool], deadline: float) -> bool:
        return await app.changes.until(lambda: exited() or true(), deadline, POLL_SECONDS)

    def nobody_stays() -> bool:
        """Whether all WebSockets and the like have ended, or no other worker could serve them."""
        joined = (endpoint for endpoint in endpoints if isinstance(endpoint, JoinedEndpoint))
        return not app.has_others or not any(endpoint.staying for endpoint in joined)

    await linger(app, endpoints, exited, deadline)
    given_up = min(deadline, clock.seconds() + GIVERS_SECONDS)
    await until(lambda: not any(endpoint.worker.givers for endpoint in endpoints), given_up)
    for endpoint in endpoints:
        endpoint.drain()
    if await until(lambda: all(endpoint.drained for endpoint in endpoints), deadline):
        await until(nobody_stays, deadline)
    for endpoint in endpoints:
        endpoint.leave()
    if not finishes:
        deadline = clock.seconds() + LEAVE_SECONDS
    await until(lambda: all(endpoint.left for endpoint in endpoints), deadline)


async def linger(
    app: BaseApp, endpoints: Sequence[Endpoint], exited: Callable[[], bool], deadline: float
) -> None:
    """Serve the remaining sticky clients of ``endpoints``, which get no new clients."""
    if app.settings.stickiness() != "cookie":
        return
    clock = app.changes.clock

    def left_alone() -> bool:
        if exited() or not app.has_others:
            return True  # no other worker could serve them
        since = clock.seconds() - VISIT_SECONDS
        return all(one.worker.visited < since and not one.worker.busy for one in endpoints)

    for endpoint in endpoints:
        endpoint.worker.lingers = True
    app.pool.changed()
    now = clock.seconds()
    await app.changes.until(left_alone, now + (deadline - now) * LINGER_SHARE, POLL_SECONDS)
    for endpoint in endpoints:
        endpoint.worker.lingers = False
    app.pool.changed()


async def end(app: BaseApp, root: RootProcess, tree: ProcessTree, *, hung: bool) -> None:
    """End every process of a worker.

    The app's own clean-up gets the whole killTimeout, however long the drain took.
    """
    settings, clock = app.settings, app.changes.clock
    allowed = settings.kill_timeout / 1000
    if hung or root.exited:
        allowed = min(allowed, LEFTOVER_SECONDS)
    number = signal.Signals[settings.stop_signal]
    survivors = await tree.end(number, clock.seconds() + allowed, lambda: root.exited)
    if survivors:
        pids = ", ".join(str(process.pid) for process in survivors)
        app.remark(f"SIGKILL doesn't end process {pids}")
        return
    last_words = clock.seconds() + LAST_WORDS_SECONDS
    await app.changes.until(lambda: root.ended, last_words)
