"""Drains a worker's connections, and ends its processes."""

from __future__ import annotations

import signal
from collections.abc import Callable, Sequence

from ood.procmon.baseapp import BaseApp
from ood.procmon.endpoints.base import Endpoint
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.system.process import RootProcess
from ood.system.processtree import ProcessTree

VISIT_SECONDS = 5.0
"""Maximum time between two requests of one visit. A longer one would delay every restart until
people have finished reading a page.
"""
LINGER_SHARE = 0.8
"""Share of a drain's time for clients with a sticky cookie; the rest is for the remaining
requests.
"""
DEREGISTER_SECONDS = 2.0
"""Time for the proxy to learn that a worker drains, and to stop sending connections."""
DEREGISTER_POLL_SECONDS = 0.005
"""The proxy usually takes about this long, and an update waits for it."""
LEAVE_SECONDS = 1.0
"""Time for the preload module to close servers and send close frames, even on a busy machine."""
POLL_SECONDS = 0.05
"""Polling interval for conditions without notification, such as proxy connections closing."""
OUTPUT_FLUSH_SECONDS = 0.25
"""Time for output to arrive after an exit, if a grandchild keeps the pipe open."""
LEFTOVER_SECONDS = 5.0
"""Time for the children of a dead or hanging worker to end."""


async def drain_worker(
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

    async def until(condition: Callable[[], bool], deadline: float) -> bool:
        return await app.changes.until(lambda: exited() or condition(), deadline, POLL_SECONDS)

    def long_lived_ended() -> bool:
        """Whether all WebSockets and the like have ended, or no other worker could serve them."""
        joined = (endpoint for endpoint in endpoints if isinstance(endpoint, JoinedEndpoint))
        return not app.has_others or not any(endpoint.long_lived for endpoint in joined)

    await serve_sticky_clients(app, endpoints, exited, deadline)
    deregistered_by = min(deadline, clock.seconds() + DEREGISTER_SECONDS)
    await app.changes.until(
        lambda: exited() or not any(endpoint.backend.givers for endpoint in endpoints),
        deregistered_by,
        DEREGISTER_POLL_SECONDS,
    )
    for endpoint in endpoints:
        endpoint.drain()
    if await until(lambda: all(endpoint.drained for endpoint in endpoints), deadline):
        await until(long_lived_ended, deadline)
    for endpoint in endpoints:
        endpoint.leave()
    if not finishes:
        deadline = clock.seconds() + LEAVE_SECONDS
    await until(lambda: all(endpoint.left for endpoint in endpoints), deadline)


async def serve_sticky_clients(
    app: BaseApp, endpoints: Sequence[Endpoint], exited: Callable[[], bool], deadline: float
) -> None:
    """Let a draining worker serve its sticky-session clients until they are idle or time is up."""
    if app.settings.stickiness() != "cookie":
        return
    clock = app.changes.clock

    def is_idle() -> bool:
        if exited() or not app.has_others:
            return True  # no other worker could serve them
        since = clock.seconds() - VISIT_SECONDS
        return all(
            endpoint.backend.visited < since and not endpoint.backend.busy for endpoint in endpoints
        )

    for endpoint in endpoints:
        endpoint.backend.lingers = True
    app.pool.changed()
    now = clock.seconds()
    await app.changes.until(is_idle, now + (deadline - now) * LINGER_SHARE, POLL_SECONDS)
    for endpoint in endpoints:
        endpoint.backend.lingers = False
    app.pool.changed()


async def terminate_worker(
    app: BaseApp, root: RootProcess, tree: ProcessTree, *, hung: bool, kill: bool
) -> None:
    """End every process of a worker.

    The app's own clean-up gets the whole killTimeout, however long the drain took.

    :param kill: whether to skip that clean-up, which would save outdated data.
    """
    settings, clock = app.settings, app.changes.clock
    timeout = settings.kill_timeout / 1000
    if hung or root.exited:
        timeout = min(timeout, LEFTOVER_SECONDS)
    signum = signal.SIGKILL if kill else signal.Signals[settings.stop_signal]
    survivors = await tree.end(signum, clock.seconds() + timeout, lambda: root.exited)
    if survivors:
        pids = ", ".join(str(process.pid) for process in survivors)
        app.log(f"process {pids} is still running after SIGKILL")
        return
    flush_deadline = clock.seconds() + OUTPUT_FLUSH_SECONDS
    await app.changes.until(lambda: root.ended, flush_deadline)
