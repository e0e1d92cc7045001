"""Runs database client programs, unprivileged and with secrets in an unnamed file."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from pwd import getpwnam, struct_passwd
from typing import Any, BinaryIO

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.errors import ConflictError, NotFoundError, OodError
from ood.model.logins import ClientProgram

ERROR_BYTES_MAX = 4096
"""Bytes of stderr to keep: the first error is the one that matters."""
UNPRIVILEGED = "nobody"
"""User for clients that access a server on a site's behalf: dumps may contain anything."""


def unprivileged() -> struct_passwd | None:
    """Return the user for unprivileged programs; None if this process isn't privileged."""
    return getpwnam(UNPRIVILEGED) if os.geteuid() == 0 else None


@asynccontextmanager
async def undoing(undo: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
    """Call ``undo`` if the block fails; the block's error takes precedence over ``undo``'s."""
    try:
        yield
    except BaseException:
        with suppress(OodError):
            await undo()
        raise


class _Client(ProcessProtocol):
    def __init__(self) -> None:
        self.output: list[bytes] = []
        self.errors = b""
        self.ended: Deferred[Any] = Deferred(lambda _: self._cancel())

    def _cancel(self) -> None:
        assert self.transport is not None
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess("TERM")

    def outReceived(self, data: bytes) -> None:
        self.output.append(data)

    def errReceived(self, data: bytes) -> None:
        self.errors += data[: ERROR_BYTES_MAX - len(self.errors)]

    def processEnded(self, reason: Failure) -> None:
        if not self.ended.called:  # else it was cancelled
            self.ended.callback(reason.value)


class Clients:
    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    async def run(
        self,
        program: ClientProgram,
        *,
        user: struct_passwd | None = None,
        text: str = "",
        stdin: int | None = None,
        stdout: int | None = None,
    ) -> str:
        """Run a program and return its output; if cancelled, terminate it.

        :param user: its user; None: the service's user.
        :param text: its standard input, unless ``stdin`` is a descriptor.
        :param stdout: a descriptor for its output, which is returned otherwise.
        :raises DatabaseError: it failed.
        """
        client = _Client()
        with _secret_file(program.secret, user) as secret:
            fds = {
                0: "w" if stdin is None else stdin,
                1: "r" if stdout is None else stdout,
                2: "r",
                3: secret,
            }
            arguments = (*_ending_with_ood(), *program.arguments)
            self._reactor.spawnProcess(
                client,
                arguments[0],
                arguments,
                env={**SYSTEM_ENVIRONMENT, **program.env},
                path="/",
                uid=None if user is None else user.pw_uid,
                gid=None if user is None else user.pw_gid,
                childFDs=fds,
            )
        if stdin is None:
            assert client.transport is not None
            client.transport.write(text.encode())
            client.transport.closeStdin()
        reason: Any = await client.ended
        if reason.exitCode != 0:
            raise DatabaseError(_fault(os.path.basename(program.arguments[0]), client, reason))
        return b"".join(client.output).decode("utf-8", "replace")

    async def query(
        self, program: ClientProgram, text: str, user: struct_passwd | None
    ) -> list[str]:
        """Run a program with ``text`` as its input; return the lines of its output."""
        return (await self.run(program, user=user, text=text)).splitlines()

    async def dump_to(
        self, program: ClientProgram, path: Path, *, user: struct_passwd | None = None
    ) -> None:
        """Write a program's output into a new file that only ood's user can read.

        :param user: user of the program; None means :func:`unprivileged`.
        """
        output = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        try:
            await self.run(program, user=user or unprivileged(), stdout=output)
        finally:
            os.close(output)

    async def pipe(self, reader: ClientProgram, writer: ClientProgram, *, stdin: BinaryIO) -> None:
        """Run ``reader | writer``.

        :raises DatabaseError: a program failed; if both did, the writer's error is raised, because
            it came first.
        """
        reading, writing = os.pipe2(os.O_CLOEXEC)
        try:
            read = self.run(reader, user=unprivileged(), stdin=stdin.fileno(), stdout=writing)
            write = self.run(writer, user=unprivileged(), stdin=reading)
            begun = Deferred.fromCoroutine(read), Deferred.fromCoroutine(write)
        finally:
            os.close(reading)
            os.close(writing)
        try:
            await begun[1]
        except BaseException:
            _ = begun[0].addErrback(lambda _: None)  # its remaining output isn't needed
            begun[0].cancel()
            raise
        await begun[0]


def _ending_with_ood() -> tuple[str, ...]:
    """Return a command prefix that terminates the program if ood is killed, because the next run
    may undo its work.
    """
    setpriv = shutil.which("setpriv", path=SYSTEM_PATH)
    return () if setpriv is None else (setpriv, "--pdeathsig=KILL", "--")


def _fault(name: str, client: _Client, reason: Any) -> str:
    said = client.errors.decode("utf-8", "replace").strip()
    if said:
        return f"{name}: {' '.join(said.split())}"
    if reason.signal is not None:
        return f"{name} was killed by signal {reason.signal}"
    return f"{name} exited with status {reason.exitCode}"


@contextmanager
def _secret_file(secret: str, user: struct_passwd | None) -> Iterator[int]:
    """Open an unnamed file that only ``user`` can read."""
    descriptor = os.memfd_create("secret")
    try:
        os.fchmod(descriptor, 0o600)
        if user is not None:
            os.fchown(descriptor, user.pw_uid, user.pw_gid)
        os.write(descriptor, secret.encode())
        yield descriptor
    finally:
        os.close(descriptor)


class DatabaseError(OodError):
    """A database program failed."""

    code = "database"
    http_status = 502


class TakenError(ConflictError):
    """A database or user with this name exists already."""


def open_dump(path: Path) -> BinaryIO:
    """:raises NotFoundError: the dump can't be read."""
    try:
        return path.open("rb")
    except OSError as error:
        raise NotFoundError(f"can't read {path}: {error.strerror}") from None
