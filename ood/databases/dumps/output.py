"""Takes the output of a dump program to a file, a compressed file, or a sink."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from pwd import struct_passwd

from twisted.internet.defer import CancelledError, Deferred
from zope.interface import Interface

from ood.databases.clients import ClientRunner, DatabaseError, create_dump_file
from ood.databases.dumps.relay_program import COUNT_BYTES, PROGRAM, RelayRequest
from ood.model.data.dumps import COMPRESSED, DumpOptions
from ood.model.logins import ClientProgram, Login
from ood.system import accounts
from ood.system.programs.calling import memory_file
from ood.system.programs.protocol import HelperProgramError

PipeEnd = Callable[[int], Awaitable[None]]


class IDumpStreamingEngine(Interface):
    """A database engine that can compress or stream its dumps, and load compressed ones."""

    def dump_into(login: Login, output: DumpOutput) -> Awaitable[Sequence[str]]:
        """Dump a database to ``output``; any other files go beside ``output.file``.

        An engine that can tell when the dump's point in time is fixed calls ``output.detach``.
        """


class DumpOutput:
    """The destination of a database dump: a file, a compressed file, or a stream.

    :ivar file: the path of the plain dump.
    """

    def __init__(self, file: Path, options: DumpOptions | None = None) -> None:
        self.file = file
        self.options = options or DumpOptions()
        self._shared: int | None = None

    def written(self) -> int:
        """Return the bytes that the running program has written, before compression."""
        if self._shared is not None:
            return int.from_bytes(os.pread(self._shared, COUNT_BYTES, 0), "little")
        with suppress(FileNotFoundError):
            return self.file.stat().st_size
        return 0

    def detach(self) -> None:
        """Let the caller go on, and finish the running dump at low priority."""
        if self._shared is not None:
            os.pwrite(self._shared, b"\1", COUNT_BYTES)
        if self.options.fixed is not None:
            self.options.fixed()

    async def write(
        self,
        clients: ClientRunner,
        program: ClientProgram,
        user: struct_passwd | None,
        *,
        streams: bool = False,
    ) -> None:
        """Run a dump program; its output replaces that of an earlier attempt.

        :param streams: whether a slow reader harms neither the dump nor the app's writes.
        """
        file = Path(f"{self.file}{COMPRESSED}") if self.options.compressed else self.file
        file.unlink(missing_ok=True)
        relay = partial(self._relay, clients, program, user)
        if streams and self.options.sink is not None:
            await _piped(relay, partial(self.options.sink, file))
        elif self.options.compressed:
            with create_dump_file(file) as target:
                await relay(target)
        else:
            await clients.dump_to(program, file, user=user)

    async def _relay(
        self, clients: ClientRunner, program: ClientProgram, user: struct_passwd | None, target: int
    ) -> None:
        async def read(pipe: int) -> None:
            request, account = (
                RelayRequest(shared, self.options.compressed),
                accounts.find_account(None, None),
            )
            try:
                await clients.call(
                    PROGRAM, request, account, stdin=pipe, stdout=target, pass_fds=(shared,)
                )
            except HelperProgramError as error:
                raise DatabaseError(f"the dump can't be written: {error.message}") from None

        with memory_file() as shared:
            self._shared = shared
            try:
                await _piped(lambda pipe: clients.dump(program, pipe, user, self.written), read)
            finally:
                self._shared = None


async def _piped(write: PipeEnd, read: PipeEnd) -> None:
    """Connect two tasks by a pipe, whose end the reader sees only if the writer has succeeded."""
    reading, writing = os.pipe2(os.O_CLOEXEC)
    errors: list[Exception] = []
    with open(reading, "rb", buffering=0), open(writing, "wb", buffering=0) as inlet:

        async def write_all() -> None:
            await write(writing)
            inlet.close()

        async def read_all() -> None:
            try:
                await read(reading)
                if not inlet.closed:
                    errors.append(DatabaseError("the dump wasn't read to its end"))
            except Exception as error:
                errors.append(error)
            writer.cancel()

        writer = Deferred.fromCoroutine(write_all())
        reader = Deferred.fromCoroutine(read_all())
        try:
            await writer
        except Exception as error:
            if not (errors and isinstance(error, CancelledError)):
                reader.cancel()
                await reader
                raise
        await reader
    if errors:
        raise errors[0]
