"""The service's interface to its descriptor store."""

from __future__ import annotations

import hashlib
import os
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from twisted.internet.interfaces import IReactorFDSet, IReadDescriptor
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.common.descriptors import create_memfd, read_memfd
from ood.procmon.fdstore import messages as m
from ood.procmon.upgrade import SavedWorker, UpgradeState

SOCKET = "store.sock"
"""Socket in the run directory on which the next service finds the store."""
ANSWER_SECONDS = 10.0
"""Timeout for the store's reply; the store has nothing else to do."""
JOINING = "joining "
"""Prefix of the names of the sockets that workers connect to; their directory follows."""
VISITORS = "visitors"
"""Name under which the public listening sockets are stored."""


def _with_kept(left: UpgradeState, kept: m.Kept, descriptors: list[int]) -> UpgradeState:
    """Add an entry of the store to what a killed service left behind."""
    file, *others = descriptors
    content = read_memfd(file)
    os.close(file)
    if kept.name == VISITORS:
        return msgspec.structs.replace(left, listening=tuple(others))
    if kept.name.startswith(JOINING):
        join, back = others
        joining = {**left.joining, kept.name.removeprefix(JOINING): (join, back)}
        return msgspec.structs.replace(left, joining=joining)
    worker = _with_descriptors(msgspec.msgpack.decode(content, type=SavedWorker), kept, others)
    return msgspec.structs.replace(left, workers=(*left.workers, worker))


def _with_descriptors(worker: SavedWorker, kept: m.Kept, descriptors: list[int]) -> SavedWorker:
    """Return a worker with its descriptors' numbers in this process."""
    before = [*worker.descriptors()]
    unread = descriptors[len(before) :]
    return msgspec.structs.replace(
        worker.renumbered(dict(zip(before, descriptors, strict=False))),
        unread=dict(zip(worker.outputs, unread, strict=True)),
        omitted=dict(zip(worker.outputs, kept.omitted, strict=True)),
    )


def _name(token: str) -> str:
    """Return a worker's name in the store.

    Proxy processes inherit the store's memory, so the name must not reveal the token.
    """
    return hashlib.sha256(token.encode()).hexdigest()


@implementer(IReadDescriptor)
class FdStore:
    """Client of the helper process that keeps workers' descriptors open if ood is killed.

    :param sock: the connection to the store process.
    :ivar pid: the store's process id.
    :ivar is_stopping: whether the service has announced its end.
    """

    log = Logger(namespace="ood")

    def __init__(self, sock: socket.socket, pid: int) -> None:
        self._sock, self.pid = sock, pid
        sock.settimeout(ANSWER_SECONDS)
        self.is_stopping = False
        self._previous: socket.socket | None = None
        self._path: Path | None = None
        self._reactor: IReactorFDSet | None = None
        self._lost: Callable[[], None] = lambda: None

    # -- storage

    def keep(self, worker: SavedWorker) -> None:
        fitting = m.DESCRIPTORS_MAX - 2 * len(worker.outputs) - 2  # plus files added on handover
        worker = msgspec.structs.replace(worker, endpoints=worker.endpoints[:fitting])
        content = msgspec.msgpack.encode(worker)
        message = m.Keep(_name(worker.token), len(worker.outputs))
        self._keep(message, content, [*worker.descriptors()])

    def keep_joining(self, directory: str, sockets: Sequence[int]) -> None:
        self._keep(m.Keep(JOINING + directory), b"", sockets)

    def _keep(self, message: m.Keep, content: bytes, descriptors: Sequence[int]) -> None:
        try:
            file = create_memfd(content)
        except OSError as error:  # there are no descriptors left
            self._not_kept(error)
            return
        try:
            self._send(message, file, *descriptors)
        finally:
            os.close(file)

    def _not_kept(self, error: OSError) -> None:
        self.log.error("a worker won't survive a crash of the service: {why}", why=error)

    def keep_listening(self, sockets: Sequence[int]) -> None:
        self._keep(m.Keep(VISITORS), b"", sockets)

    def forget(self, token: str) -> None:
        self._send(m.Forget(_name(token)))

    def forget_joining(self, directory: str) -> None:
        self._send(m.Forget(JOINING + directory))

    def _send(self, message: m.Message, *descriptors: int) -> None:
        if self._sock.fileno() < 0:
            return
        try:
            m.send(self._sock, message, *descriptors)
        except (ConnectionError, TimeoutError):
            self._store_exited()
        except OSError as error:
            self._not_kept(error)

    # -- liveness

    def watch(self, reactor: IReactorFDSet, lost: Callable[[], None]) -> None:
        """Call ``lost`` if the store ends before the service does."""
        self._reactor, self._lost = reactor, lost
        reactor.addReader(self)

    def logPrefix(self) -> str:
        return "fdstore"

    def doRead(self) -> None:
        """Detect the store's exit; it never sends anything to this service."""
        self._store_exited()

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing: the reactor is stopping."""

    def _store_exited(self) -> None:
        self._close()
        self.log.error("the descriptor store exited; workers won't survive a crash of the service")
        self._lost()

    def _close(self) -> None:
        if self._reactor is not None:
            self._reactor.removeReader(self)
        self._sock.close()

    # -- from one service to the next

    def supersede(self, previous: int) -> None:
        """Replace the store of an earlier version in this process."""
        self._previous = socket.socket(fileno=previous)

    def recover_after_crash(self, run: Path) -> UpgradeState:
        """Return the workers and sockets that a killed service left in its store.

        Call :meth:`become_current` afterwards to take over from that store.
        """
        left, sock = UpgradeState(), socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        sock.settimeout(ANSWER_SECONDS)
        try:
            sock.connect(str(run / SOCKET))
        except OSError:
            sock.close()
            return left  # it has exited, or never existed
        self._previous = sock
        try:
            message, descriptors = m.receive(sock)
            while isinstance(message, m.Kept):
                left = _with_kept(left, message, descriptors)
                message, descriptors = m.receive(sock)
        except (OSError, msgspec.MsgspecError) as error:
            self.log.error("not all workers can be taken over: {why}", why=error)
        return left

    def become_current(self, run: Path) -> None:
        """Become the store that the next service finds, once everything is kept here."""
        self._path, new = run / SOCKET, run / f"{SOCKET}.new"
        try:
            new.unlink(missing_ok=True)
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
                listener.bind(str(new))
                new.chmod(0o600)
                listener.listen(1)
                self._send(m.Lead(), listener.fileno())
            new.rename(self._path)
        except OSError as error:
            self.log.error("workers won't survive a crash of the service: {why}", why=error)
        if self._previous is not None:
            with suppress(OSError):
                m.send(self._previous, m.Over())
            self._previous.close()
            self._previous = None

    def fileno(self) -> int:
        """Return the descriptor for the next version's :meth:`supersede`; -1 if there is none."""
        return self._sock.fileno()

    async def stopping(self) -> None:
        """Have the store release the listening sockets, and end workers that outlive us."""
        self.is_stopping = True
        self._send(m.Forget(VISITORS))
        self._send(m.Stopping())

    async def close(self) -> None:
        self.end()

    def end(self) -> None:
        """End the store's process; blocks for a moment."""
        if self._path is not None:
            with suppress(OSError):
                self._path.unlink()
        self._lost = lambda: None
        self._send(m.Over())
        self._close()
        with suppress(ChildProcessError):  # twistd has become a daemon: the store isn't its child
            os.waitpid(self.pid, 0)
