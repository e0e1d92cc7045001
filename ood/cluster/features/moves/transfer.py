"""Streams a directory from one member to another with tar."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready
from twisted.internet.protocol import ProcessProtocol
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.api.responses import WebRequest
from ood.api.streams import abort_response
from ood.common.system import SYSTEM_PATH
from ood.common.waiting import Waiters
from ood.errors import ConflictError
from ood.model.data.moves import CREATE, EXTRACT, FILE_CHANGED
from ood.net.responses import ChunkCallback

ERROR_BYTES_MAX = 1000
"""Length of tar's messages to keep; the first one names the cause."""

_log = Logger()


class _Tar(ProcessProtocol):
    """A running tar, and the producer of its input.

    :ivar ended: fires with its exit status, or None if it was killed.
    """

    transport: Any

    def __init__(self, output: Callable[[bytes], object]) -> None:
        self._output = output
        self._errors = b""
        self._is_full = False
        self._drained = Waiters()
        self.ended: Deferred[int | None] = Deferred()

    @property
    def error(self) -> str:
        return self._errors.decode(errors="replace").partition("\n")[0] or "tar was interrupted"

    def outReceived(self, data: bytes) -> None:
        self._output(data)

    def errReceived(self, data: bytes) -> None:
        self._errors = (self._errors + data)[:ERROR_BYTES_MAX]

    def processEnded(self, reason: Failure) -> None:
        self.resumeProducing()
        self.ended.callback(getattr(reason.value, "exitCode", None))

    def feed(self, data: bytes) -> Deferred[None] | None:
        self.transport.write(data)
        return self._drained.wait() if self._is_full else None

    def pauseProducing(self) -> None:
        self._is_full = True

    def resumeProducing(self) -> None:
        self._is_full = False
        self._drained.release()

    def stopProducing(self) -> None:
        self.resumeProducing()

    def kill(self) -> None:
        self._output = len
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess("KILL")
        self.transport.loseConnection()


@contextmanager
def _running(
    reactor: Any, command: Sequence[str], output: Callable[[bytes], object] = len
) -> Iterator[_Tar]:
    tar = _Tar(output)
    reactor.spawnProcess(tar, command[0], command, {"PATH": SYSTEM_PATH, "LC_ALL": "C"}, "/")
    try:
        yield tar
    finally:
        tar.kill()


async def send_directory(reactor: Any, request: WebRequest, selection: Sequence[str]) -> None:
    """Respond with an archive; if it is incomplete, so is the response.

    :param selection: the arguments of ``tar --create`` that select the files.
    """
    request.setHeader("Content-Type", "application/x-tar")
    with _running(reactor, (*CREATE, *selection), request.write) as tar:
        _ = request.notifyFinish().addErrback(lambda _: tar.kill())
        request.registerProducer(tar.transport.pipes[1], True)
        status = await tar.ended
    if request.channel is None:  # the other machine has disconnected
        return
    request.unregisterProducer()
    if status in {0, FILE_CHANGED}:
        request.finish()
    else:
        _log.error("can't send a snapshot: {error}", error=tar.error)
        abort_response(request)


async def receive_directory(
    reactor: Any, directory: Path, fetch: Callable[[ChunkCallback], Deferred[None]]
) -> None:
    """Unpack the archive that ``fetch`` receives into a new directory."""
    directory.mkdir(mode=0o700)
    with _running(reactor, (*EXTRACT, f"--directory={directory}")) as tar:
        tar.transport.registerProducer(tar, True)
        await fetch(tar.feed)
        tar.transport.unregisterProducer()
        tar.transport.closeStdin()
        if await tar.ended != 0:
            raise ConflictError(f"can't store the app's files: {tar.error}")
