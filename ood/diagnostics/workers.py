"""Lists an app's Node processes, and calls functions of their preload modules."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeVar

import msgspec

from ood.procmon.app import NodeApp
from ood.procmon.endpoints.calls import NoReplyError
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.monitor import ProcessMonitor
from ood.procmon.workers.worker import Worker

__all__ = ["NoReplyError", "NodeProcess", "ask", "node_processes", "serving_workers"]

T = TypeVar("T")

REPLY_SECONDS = 15.0
"""Default timeout: a slow app's event loop may be blocked for several seconds."""
REPLY_BYTES_MAX = 1 << 20
"""Default limit for a reply, which takes a few milliseconds to decode."""


@dataclass(frozen=True)
class NodeProcess:
    """A process that has joined through the preload module."""

    worker: Worker
    endpoint: JoinedEndpoint

    @property
    def pid(self) -> int:
        return self.endpoint.pid

    @property
    def release(self) -> str:
        """The release that it runs; empty if the app has none."""
        return self.worker.settings.release or ""


def serving_workers(monitor: ProcessMonitor, app: str) -> list[Worker]:
    """Return an app's workers that get requests, whatever their language."""
    program = monitor.apps.get(app)
    workers = program.workers if isinstance(program, NodeApp) else ()
    return [worker for worker in workers if worker.state == "online" and not worker.held]


def node_processes(monitor: ProcessMonitor, app: str) -> list[NodeProcess]:
    """Return the Node processes of an app's serving workers."""
    workers = serving_workers(monitor, app)
    return [NodeProcess(worker, endpoint) for worker in workers for endpoint in worker.joined()]


async def ask(
    process: NodeProcess,
    request: msgspec.Struct,
    reply: type[T],
    *,
    seconds: float = REPLY_SECONDS,
    bytes_max: int = REPLY_BYTES_MAX,
) -> T:
    """Call a function in a process, and return its result, which is untrusted.

    :param request: its tag, ``MODULE.FUNCTION``, names an export of ``preload/MODULE.cjs``. That
        gets the request and the ``Member``, and may return a promise.
    :raises NoReplyError: the function failed, or the reply is late, too long or invalid. An older
        preload module never replies.
    """
    data = await process.endpoint.calls.call(request, seconds, bytes_max)
    try:
        return msgspec.json.decode(data, type=reply)  # noqa: TID251 - the preload module's reply
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise NoReplyError(f"its reply is invalid: {error}") from None
