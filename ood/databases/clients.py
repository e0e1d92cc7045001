"""Runs database client programs, unprivileged and with secrets in an unnamed file."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from pwd import getpwnam, struct_passwd
from typing import Any, BinaryIO

from twisted.internet.interfaces import IReactorTime
from zope.interface import Interface

from ood.common.clock import run_with_checks
from ood.common.descriptors import create_memfd
from ood.common.progress import track_progress
from ood.common.reporting import append_error_to
from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.common.waiting import Waiters
from ood.errors import ConflictError, NotFoundError, OodError, WorkerError
from ood.model.data.dumps import COMPRESSED
from ood.model.logins import ClientProgram, Login
from ood.system import accounts
from ood.system.command import ResolvedCommand
from ood.system.command_result import CommandResult
from ood.system.process import RootProcess, spawn
from ood.system.programs.calling import open_call
from ood.system.programs.protocol import HelperProgram, RequestT, ResultT

ERROR_BYTES_MAX = 4096
"""Bytes of stderr to keep: the first error is the one that matters."""
QUERY_SECONDS = 300.0
"""Timeout for a query, including its connection: dropping a database waits for a checkpoint."""
COUNT_SECONDS = 3600.0
"""Timeout for counting rows, which reads all tables."""
STALLED_SECONDS = 600.0
"""Time without output after which a dump is given up: Redis first writes all data to its disk."""
CONNECT_SECONDS = 30
"""Timeout for connecting, for clients that have one: a serverless database has to wake up."""
LOCK_SECONDS = 60
"""Timeout for a table's lock; the app's own queries may queue behind the attempt."""
UNPRIVILEGED = "nobody"
"""User for clients of an app that runs as root, and of temporary databases."""


def unprivileged_user() -> struct_passwd | None:
    """Return the system user ``nobody``; None if this process isn't root."""
    return getpwnam(UNPRIVILEGED) if os.geteuid() == 0 else None


def client_user(login: Login) -> struct_passwd | None:
    """Return the user that runs a database's client programs; None if ood isn't root.

    That is the app's system user, or ``nobody`` if that is root or doesn't exist.
    """
    if os.geteuid() == 0 and login.system_user:
        with suppress(WorkerError):  # the user has been removed
            account = accounts.find_account(login.system_user, None)
            if account.uid != 0:
                return getpwnam(account.name)
    return unprivileged_user()


def account_of(user: struct_passwd | None) -> accounts.SystemUser:
    """Return the system account of a passwd entry; for None, the service's own."""
    return accounts.find_account(None if user is None else user.pw_name, None)


@asynccontextmanager
async def undo_on_failure(undo: Callable[[], Awaitable[None]], failure: str) -> AsyncIterator[None]:
    """Call ``undo`` if the block fails. If that fails too, add ``failure`` to the block's error."""
    try:
        yield
    except BaseException as error:
        with append_error_to(error, failure):
            await undo()
        raise


class ClientRunner:
    """Runs database client programs, such as psql or pg_dump, as child processes.

    :param clock: for timeouts; None means the reactor.
    """

    def __init__(self, reactor: Any, clock: IReactorTime | None = None) -> None:
        self._reactor = reactor
        self.clock = clock or reactor

    async def run(
        self,
        program: ClientProgram,
        *,
        user: struct_passwd | None = None,
        text: str = "",
        stdin: int | None = None,
        stdout: int | None = None,
        pass_fds: tuple[int, ...] = (),
    ) -> str:
        """Run a program and return its output; if cancelled, terminate it.

        :param user: its user; None: the service's user.
        :param text: its standard input, unless ``stdin`` is a descriptor.
        :param stdout: a descriptor for its output, which is returned otherwise.
        :param pass_fds: further descriptors, which keep their numbers.
        :raises DatabaseError: it failed.
        """
        output, errors = bytearray(), bytearray()

        def received(stream: str, data: bytes) -> None:
            if stream == "out":
                output.extend(data)
            else:
                errors.extend(data[: ERROR_BYTES_MAX - len(errors)])

        process = RootProcess()
        process.output = received
        account = account_of(user)
        if user is not None and user.pw_gid != account.gid:
            account = accounts.find_account(user.pw_name, str(user.pw_gid))
        command = ResolvedCommand((*_pdeathsig(), *program.arguments), "/", account)
        env = {**SYSTEM_ENVIRONMENT, **program.env}
        with ExitStack() as stack:
            secret = stack.enter_context(_private_file(program.secret, user))
            if stdin is None:
                stdin = stack.enter_context(_private_file(text, user))
            spawn(
                self._reactor,
                process,
                command,
                env,
                secret,
                stdin=stdin,
                stdout=stdout,
                pass_fds=pass_fds,
            )
        await _wait(process)
        if process.code != 0:
            raise _failure(os.path.basename(program.arguments[0]), process, errors)
        return output.decode("utf-8", "replace")

    async def call(
        self,
        program: HelperProgram[RequestT, ResultT],
        request: RequestT,
        account: accounts.SystemUser,
        *,
        stdin: int | None = None,
        stdout: int | None = None,
        pass_fds: tuple[int, ...] = (),
    ) -> ResultT:
        """Run a helper program as ``account``, like :meth:`run`, and return its result.

        :raises HelperProgramError: it failed.
        """
        with open_call(program, request, account) as call:
            client, ended = ClientProgram(arguments=call.argv), CommandResult(status=0)
            try:
                await self.run(
                    client, stdin=stdin, stdout=stdout, pass_fds=call.pass_fds + pass_fds
                )
            except DatabaseError as error:
                if error.ended is None:
                    raise
                ended = error.ended
            return call.result(ended)

    async def query(
        self,
        program: ClientProgram,
        text: str,
        user: struct_passwd | None,
        seconds: float = QUERY_SECONDS,
    ) -> list[str]:
        """Run a program with ``text`` as its input; return the lines of its output."""
        work = self.run(program, user=user, text=text)
        return (await self._unless_stalled(program, work, seconds)).splitlines()

    async def dump_to(
        self, program: ClientProgram, path: Path, *, user: struct_passwd | None = None
    ) -> None:
        """Run a dump program like :meth:`dump`, and write its output to a new file."""
        with create_dump_file(path) as output:
            await self.dump(program, output, user, lambda: os.fstat(output).st_size)

    async def dump(
        self,
        program: ClientProgram,
        output: int,
        user: struct_passwd | None,
        written: Callable[[], int],
    ) -> None:
        """Run a program that writes to a descriptor, for as long as ``written()`` grows.

        :param user: user of the program; None means :func:`unprivileged_user`.
        """
        work = self.run(program, user=user or unprivileged_user(), stdout=output)
        await self._unless_stalled(program, work, STALLED_SECONDS, written)

    async def _unless_stalled(
        self,
        program: ClientProgram,
        work: Coroutine[Any, Any, str],
        seconds: float,
        progress: Callable[[], int] = lambda: 0,
    ) -> str:
        """Wait for ``work``, but cancel it after an interval in which ``progress`` hasn't changed.

        :raises DatabaseError: it was cancelled.
        """
        last = progress()

        def check() -> None:
            nonlocal last
            before, last = last, progress()
            if last == before:
                name = os.path.basename(program.arguments[0])
                raise DatabaseError(
                    f"{name} got no answer for {seconds / 60:.0f} minutes",
                    "check that the server responds, and that no transaction keeps a table locked",
                )

        return await run_with_checks(self.clock, seconds, check, work)


async def _wait(process: RootProcess) -> None:
    """Wait for a process to end; terminate it if cancelled."""
    changes = Waiters()
    process.changed = changes.release
    try:
        while not process.ended:
            await changes.wait()
    finally:
        if not process.exited:
            process.transport.signalProcess("TERM")


def _pdeathsig() -> tuple[str, ...]:
    """Return a command prefix that kills the program if ood is killed, because the next run may
    undo its work.
    """
    setpriv = shutil.which("setpriv", path=SYSTEM_PATH)
    return () if setpriv is None else (setpriv, "--pdeathsig=KILL", "--")


def _failure(name: str, process: RootProcess, stderr: bytearray) -> DatabaseError:
    text = stderr.decode("utf-8", "replace").strip()
    ended = CommandResult(status=process.code, signal=process.signal, lines=(*text.splitlines(),))
    error = DatabaseError(f"{name}: {' '.join(text.split())}" if text else f"{name} {ended.fault}")
    error.stderr, error.ended = text, ended
    return error


@contextmanager
def _private_file(content: str, user: struct_passwd | None) -> Iterator[int]:
    """Open an unnamed file that only ``user`` can read."""
    descriptor = create_memfd(content.encode())
    try:
        os.fchmod(descriptor, 0o600)
        if user is not None:
            os.fchown(descriptor, user.pw_uid, user.pw_gid)
        yield descriptor
    finally:
        os.close(descriptor)


class IDumpCommandEngine(Interface):
    """A database engine that inspects a database to build its dump command."""

    def dump_command(login: Login) -> Awaitable[ClientProgram]:
        """Return the command that writes a dump to standard output, with its user and warnings."""


class IDamageCheckEngine(Interface):
    """A database engine whose switch drops the damaged tables that it can't set aside."""

    def damaged_tables(login: Login) -> Awaitable[Sequence[str]]:
        """Return the tables that the server can't open, and that no dump can have."""


class IEmptyingEngine(Interface):
    """A database engine that can undo a load by emptying an external database again."""

    def empty(login: Login) -> Awaitable[None]:
        """Drop all objects that loading a dump would replace."""


class IRecreatingEngine(Interface):
    """A database engine that can bring back a lost external database on this machine's server.

    The database and its users get their former names and passwords, and no rights elsewhere.
    """

    def administers(login: Login) -> Awaitable[bool]:
        """Whether a login's address is that of the running server which ood administers."""

    def lacks(login: Login) -> Awaitable[bool]:
        """Whether a login's address is that server's, and it has no such database.

        :raises OodError: the server isn't installed, or isn't running.
        """

    def can_recreate(login: Login, directory: Path) -> Awaitable[bool]:
        """Whether each user of a dump's database is missing, or is provably the same."""

    def recreate(login: Login, directory: Path) -> Awaitable[Sequence[str]]:
        """Create a missing database with its users, and load it; return remarks as ``load`` does.

        :raises DatabaseExistsError: the database or a user is somebody else's.
        """

    def drop_recreated(login: Login) -> Awaitable[None]:
        """Undo :meth:`recreate`. The users stay, without rights."""


class IAdmittingEngine(IRecreatingEngine):
    """A database engine whose dumps record only the user that they were made with."""

    def can_admit(login: Login, directory: Path) -> Awaitable[bool]:
        """Whether a dump records its user's privileges, and that user isn't somebody else."""

    def admit(login: Login, directory: Path) -> Awaitable[None]:
        """Give a database that was recreated from another dump this one's user, too."""


class IServerIdentityEngine(Interface):
    """A database engine that can identify a database server regardless of its address.

    The same address may lead to different servers on different machines.
    """

    def server(login: Login) -> Awaitable[str]:
        """Return a unique identifier of a database's server."""


async def server_identity(engine: object, login: Login) -> str:
    """Return a unique identifier of a database's server; empty if none is available."""
    if IServerIdentityEngine.providedBy(engine):
        with suppress(DatabaseError):
            return await IServerIdentityEngine(engine).server(login)
    return ""


class IPrivilegeCheckEngine(Interface):
    """A database engine that can check in advance whether a user may load a dump.

    An external database is emptied before a load, so a refusal after that would lose data.
    """

    def check_privileges(login: Login) -> Awaitable[None]:
        """Check that the database user has the privileges to load a dump.

        :raises OodError: the user couldn't load the database's own dump back.
        """


class DatabaseError(OodError):
    """A database program failed.

    :ivar stderr: the beginning of its error output, unchanged.
    :ivar ended: how its process ended, if that is the failure.
    """

    code = "database"
    http_status = 502
    stderr = ""
    ended: CommandResult | None = None


class InterruptedLoadError(DatabaseError):
    """A load was cut off, and its transaction may have been committed."""


class DatabaseExistsError(ConflictError):
    """A database or user with this name exists already."""


class NotLoadableError(ConflictError):
    """The database server doesn't support loading dumps, as with an external Redis."""


@contextmanager
def create_dump_file(path: Path) -> Iterator[int]:
    """Create a new file that only ood's user can read; yield its descriptor."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        yield file
    finally:
        os.close(file)


@contextmanager
def open_dump(path: Path, task: str = "reading the dump") -> Iterator[BinaryIO]:
    """Open a dump file, and report the progress of reading it.

    If only the compressed form of ``path`` exists, that is opened, without decompressing it.

    :param task: the label of the progress report. Progress is the file's offset, so reads by a
        child process count, too.
    :raises NotFoundError: the dump can't be read.
    """
    compressed = Path(f"{path}{COMPRESSED}")
    try:
        file = (compressed if compressed.exists() and not path.exists() else path).open("rb")
    except OSError as error:
        raise NotFoundError(f"can't read {path}: {error.strerror}") from None
    size = os.fstat(file.fileno()).st_size
    with file, track_progress(task, total_bytes=size, poll=file.raw.tell):
        yield file
