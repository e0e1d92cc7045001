"""An app's two Unix sockets: one where its processes join, one for misrouted requests."""

from __future__ import annotations

import hashlib
import os
import socket
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import Protocol

import msgspec
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.atomic import write_error_remedy
from ood.common.clock import Throttle
from ood.common.lines import LineSplitter, TooLongError
from ood.errors import LossyRemedy, WorkerError
from ood.net.accept import Acceptor
from ood.net.closing import as_untrusted, close_in_background
from ood.net.fdchannel import FdChannel
from ood.net.handoffmessages import MESSAGE_BYTES_MAX, InvalidMessageError
from ood.net.unix_sockets import listen_unix, peer_credentials
from ood.procmon.core import join
from ood.system.accounts import SystemUser

PATH_BYTES_MAX = 107
"""Longest path of a Unix socket: the kernel's ``sun_path`` without the terminating zero."""
NAME_LENGTH_MAX = 48
"""Longest app name that is used as a directory's name; longer ones are truncated and hashed."""
HELLO_SECONDS = 5.0
"""Timeout for the first message, which the preload module sends at once."""
JOINING_MAX = 64
"""Maximum number of connected processes that haven't sent their first message."""
REFUSAL_SECONDS = 10.0
"""Interval between log messages about rejected processes, which an app can start at any rate."""


def socket_directory_name(app: str, uid: int) -> str:
    """Return the name of an app's socket directory, whose length is limited."""
    name = app
    if len(name) > NAME_LENGTH_MAX:
        digest = hashlib.sha256(app.encode()).hexdigest()[:12]
        name = f"{app[: NAME_LENGTH_MAX - 13]}-{digest}"
    return f"{name}.{uid}"


def _is_socket(path: Path) -> bool:
    """Whether ``path`` itself is a socket, not a link to one."""
    try:
        return stat.S_ISSOCK(path.lstat().st_mode)
    except OSError:
        return False


def _clear(path: Path) -> None:
    """Remove the socket that an earlier ood left at ``path``.

    :raises WorkerError: it is a directory, which an app's user can create there.
    """
    try:
        path.unlink()
    except FileNotFoundError:
        pass
    except IsADirectoryError:
        raise WorkerError(
            f"{path} is a directory, but must be the app's socket",
            LossyRemedy("remove it with its contents", f"rm -r {quote(str(path))}"),
        ) from None


class JoinHandler(Protocol):
    """The callbacks for an app's processes that connect to ood's Unix sockets."""

    def admit(self, channel: FdChannel, hello: join.Hello, pid: int) -> str:
        """Admit a joining process; return the reason for refusing it, or an empty string."""

    def misrouted_requests(self, sock: socket.socket, pid: int) -> bool:
        """Accept a stream of misrouted requests; return False if the sender isn't the app's."""

    def log(self, text: str) -> None:
        """Write a message from ood to the app's log."""


class JoinListener:
    """Listens on the Unix sockets where an app's processes register and return requests.

    An app has one listener for each user that it runs as.

    :param inherited: the sockets of the previous ood, if it was killed.
    :ivar join_path: socket where processes join.
    :ivar back_path: socket where they send misrouted requests.
    """

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        *,
        directory: Path,
        account: SystemUser,
        handler: JoinHandler,
        inherited: tuple[int, int] | None = None,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._inherited = [socket.socket(fileno=descriptor) for descriptor in inherited or ()]
        self._directory = directory
        self._account = account
        self._handler = handler
        self._handshakes: set[_Handshake] = set()
        self._refusals = Throttle(clock, REFUSAL_SECONDS)
        self._listeners: list[Acceptor] = []
        self.join_path = directory / "join.sock"
        self.back_path = directory / "back.sock"

    def open(self) -> None:
        """Create the directory and the sockets.

        :raises WorkerError: that failed.
        """
        if len(os.fsencode(self.join_path)) > PATH_BYTES_MAX:
            raise WorkerError(
                f"the path {self.join_path} is too long for a socket",
                "use a state directory with a shorter path: a socket path can have at most "
                f"{PATH_BYTES_MAX} bytes",
            )
        try:
            self._create()
        except WorkerError:
            self.close()
            raise
        except OSError as error:
            self.close()
            reason = f"can't create the sockets in {self._directory}: {error.strerror}"
            hint = write_error_remedy(error, "make the state directory writable")
            raise WorkerError(reason, hint) from None

    def _create(self) -> None:
        """Bind in a directory that only ood can enter, then give it to the app's user.

        Until then nobody else can put links there.
        """
        with suppress(FileExistsError):
            self._directory.mkdir(mode=0o700)
        handle = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            if self._account.other:
                os.fchown(handle, os.getuid(), os.getgid())
            os.fchmod(handle, 0o700)
            for path, accepted in (
                (self.join_path, self._join_accepted),
                (self.back_path, self._back_accepted),
            ):
                sock = self._inherited.pop(0) if self._inherited else None
                if sock is None or not _is_socket(path):
                    sock = self._bind(path)
                self._listeners.append(Acceptor(self._reactor, self._clock, sock, accepted))
        finally:
            if self._account.other:
                os.fchown(handle, self._account.uid, self._account.gid)
            os.close(handle)

    def _bind(self, path: Path) -> socket.socket:
        _clear(path)
        sock = listen_unix(path)
        path.chmod(0o600)
        if self._account.other:
            os.chown(path, self._account.uid, self._account.gid)
        return sock

    @property
    def sockets(self) -> list[int]:
        """The descriptors of both sockets."""
        return [listener.fileno() for listener in self._listeners]

    def close(self) -> None:
        for listener in self._listeners:
            listener.close()
        self._listeners.clear()
        for handshake in list(self._handshakes):
            handshake.close()
        for path in (self.join_path, self.back_path):
            with suppress(OSError):
                path.unlink()
        with suppress(OSError):
            self._directory.rmdir()

    def _join_accepted(self, sock: socket.socket) -> None:
        pid, uid = peer_credentials(sock)
        if uid != self._account.uid or len(self._handshakes) >= JOINING_MAX:
            as_untrusted(sock).close()
            return
        channel = FdChannel(
            self._reactor, self._clock, sock, lambda _data, _fds: None, lambda: None
        )
        handshake = _Handshake(
            self._clock,
            channel,
            pid,
            self._handler,
            self._handshakes.discard,
            refusals=self._refusals,
        )
        self._handshakes.add(handshake)
        channel.start()

    def _back_accepted(self, sock: socket.socket) -> None:
        pid, uid = peer_credentials(sock)
        sock.setblocking(False)
        if uid != self._account.uid or not self._handler.misrouted_requests(sock, pid):
            as_untrusted(sock).close()


class _Handshake:
    """A connected process that hasn't sent its first message."""

    def __init__(
        self,
        clock: IReactorTime,
        channel: FdChannel,
        pid: int,
        handler: JoinHandler,
        on_done: Callable[[_Handshake], None],
        *,
        refusals: Throttle,
    ) -> None:
        self._channel = channel
        self._pid = pid
        self._handler = handler
        self._on_done = on_done
        self._refusals = refusals
        self._lines = LineSplitter(MESSAGE_BYTES_MAX)
        self._timer = clock.callLater(HELLO_SECONDS, self.close)
        channel.received = self._received
        channel.lost = self._ended

    def _received(self, data: bytes, descriptors: list[int]) -> None:
        head, newline, rest = data.partition(b"\n")
        if not rest:  # otherwise the descriptors belong to the next message
            close_in_background(descriptors)
            descriptors = []
        try:
            lines = self._lines.feed(head + newline)
            if not lines:
                return
            message = join.decode(lines[0])
        except (InvalidMessageError, TooLongError):
            close_in_background(descriptors)
            self.close()
            return
        self._ended()
        self._handle_hello(message, rest, descriptors)

    def _handle_hello(
        self, message: msgspec.Struct | None, rest: bytes, descriptors: list[int]
    ) -> None:
        if not isinstance(message, join.Hello):
            close_in_background(descriptors)
            self._channel.close()
            return
        refusal = self._handler.admit(self._channel, message, self._pid)
        if refusal:
            close_in_background(descriptors)
            self._channel.close()
            missed = self._refusals.missed
            if self._refusals.allows():
                others = f" (and {missed} before it)" if missed else ""
                self._handler.log(f"process {self._pid} was rejected: {refusal}{others}")
        elif rest:
            self._channel.received(rest, descriptors)

    def _ended(self) -> None:
        if self._timer.active():
            self._timer.cancel()
        self._on_done(self)

    def close(self) -> None:
        self._ended()
        self._channel.close()
