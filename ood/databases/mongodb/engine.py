"""The MongoDB engine.

Each app has its own server. MongoDB can't rename a database, nor move collections between two in
one step, so only a whole data directory can be loaded beside the live one and then take its place.
"""

from __future__ import annotations

import os
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from pwd import getpwnam, struct_passwd
from typing import Any

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread
from zope.interface import implementer

from ood.common.background import Background, run_shielded
from ood.common.programs import ensure_service_user
from ood.databases.clients import (
    COUNT_SECONDS,
    ClientRunner,
    DatabaseError,
    DatabaseExistsError,
    IEmptyingEngine,
    IPrivilegeCheckEngine,
    account_of,
    client_user,
    open_dump,
    undo_on_failure,
)
from ood.databases.dumps.output import DumpOutput, IDumpStreamingEngine
from ood.databases.dumps.retry import dump_until_schema_stable
from ood.databases.logins import new_login, unused_database_name, url_of
from ood.databases.mongodb.core import (
    ADMIN,
    OPTIONS,
    READ_POINT_LOST,
    WITHOUT_EXPIRY,
    Action,
    MongodbJob,
    MongodbResult,
)
from ood.databases.mongodb.server import TRIAL, MongodbServer, mongod_path, program_path
from ood.databases.server_process import free_server_port
from ood.errors import OodError
from ood.interfaces.data import (
    IActivityEngine,
    ICountingEngine,
    IMeasuringEngine,
    IPasswordRotationEngine,
    IStagingEngine,
    ITrialEngine,
)
from ood.model.data.engines import MONGODB_INTERNAL
from ood.model.data.snapshots import AdaptationRemark
from ood.model.logins import ClientProgram, LayoutQuery, Login
from ood.system.programs.calling import SECRET_FD, program_argv
from ood.system.programs.protocol import HelperProgram, HelperProgramError

PROGRAM = HelperProgram(
    "the MongoDB client",
    "ood.databases.mongodb.client_program",
    tuple[Action, MongodbJob],
    MongodbResult,
)
DUMP = HelperProgram(PROGRAM.title, PROGRAM.module, MongodbJob, type(None), "write_dump")
LAYOUT = HelperProgram(PROGRAM.title, PROGRAM.module, MongodbJob, type(None), "write_layout")
USER = "mongodb"
"""User of the vendor's package."""
USUAL_PORT = 27017
FIRST_PORT = 27020
"""Leaves the usual ports to the vendor's services."""
NAME_LENGTH_MAX = 63
SCRATCH = re.compile(r"ood_check_[0-9a-f]{8}")
"""Names of the databases in which backups are tested."""
CONNECTING = "db = connect(process.env.MONGODB_URI); undefined"


@implementer(
    ITrialEngine,
    IActivityEngine,
    ICountingEngine,
    IDumpStreamingEngine,
    IPasswordRotationEngine,
    IStagingEngine,
    IEmptyingEngine,
    IPrivilegeCheckEngine,
    IMeasuringEngine,
)
class MongodbEngine:
    """Runs one MongoDB server for each app, and dumps and loads its databases.

    :param directory: directory of the servers; each has a subdirectory named after its port.
    :param user: the system user that runs the servers if ood is root.
    """

    name = "mongodb"
    title = "MongoDB"
    packages = ()
    schemes = ("mongodb", "mongodb+srv")
    port = USUAL_PORT
    file = "mongodb.archive"
    transactional = False

    def __init__(
        self, reactor: Any, clock: IReactorTime, directory: Path, user: str = USER
    ) -> None:
        self._reactor, self._clock = reactor, clock
        self._directory = directory
        self._user_name = user
        self._clients = ClientRunner(reactor)
        self._servers: dict[int, MongodbServer] = {}
        self._loads: defaultdict[int, DeferredLock] = defaultdict(DeferredLock)
        self._own_logins = Counter[int]()  # by port; each query logs in once
        self._trials: dict[int, int] = {}
        self.ports_changed: Callable[[], None] = lambda: None
        self._background = Background()

    # -- servers

    def _user(self) -> struct_passwd | None:
        return ensure_service_user(self._user_name, self.title) if os.geteuid() == 0 else None

    def _server(self, login: Login) -> MongodbServer:
        if login.port not in self._servers:
            self._servers[login.port] = MongodbServer(
                self._reactor,
                self._clock,
                self._directory / str(login.port),
                user=self._user,
                set_up=self._set_up,
                options=[WITHOUT_EXPIRY] if SCRATCH.fullmatch(login.database) else [],
            )
        return self._servers[login.port]

    def start(self, logins: Sequence[Login]) -> None:
        for login in logins:
            if not login.external:
                self._server(login).start()
                if (self._server(login).directory / TRIAL).exists():
                    self._background.run(f"cleaning up {login}", self._discard_trial(login))

    async def _discard_trial(self, login: Login) -> None:
        async with self._loads[login.port]:
            await self._server(login).discard_trial()

    async def leave(self) -> None:
        await self._background.stop()
        for server in [*self._servers.values()]:
            await server.leave()

    async def end(self) -> None:
        await self._background.stop()
        for server in [*self._servers.values()]:
            await server.end()

    async def _ready(self, login: Login) -> None:
        if not login.external:
            await self._server(login).ready(login)

    # -- the client

    def _as_client(
        self, program: HelperProgram[MongodbJob, None], job: MongodbJob
    ) -> ClientProgram:
        """Return a program in the form of other engines' dump clients, which the CLI runs, too."""
        argv = program_argv(program, account_of(self._client_user(job.login)), SECRET_FD)
        return ClientProgram(arguments=argv, secret=msgspec.json.encode(job).decode())

    async def _run(
        self, action: Action, job: MongodbJob, stdin: int | None = None
    ) -> MongodbResult:
        user = self._user() if job.key else self._client_user(job.login)
        self._own_logins[job.login.port] += 1
        try:
            return await self._clients.call(PROGRAM, (action, job), account_of(user), stdin=stdin)
        except HelperProgramError as error:
            raise DatabaseError(error.message, error.hint) from None

    def _client_user(self, login: Login) -> struct_passwd | None:
        """Return the app's user, or for a temporary database one that no app runs as."""
        return self._user() if SCRATCH.fullmatch(login.database) else client_user(login)

    async def _ask(self, action: Action, login: Login) -> Mapping[str, int]:
        await self._ready(login)
        return (await self._run(action, MongodbJob(login=login))).numbers

    async def _set_up(self, login: Login, key: str) -> None:
        await self._run("setup", MongodbJob(login=login, key=key))

    # -- databases

    async def login(self, name: str) -> Login:
        mongod_path()
        free = unused_database_name(name, {ADMIN, *MONGODB_INTERNAL}, NAME_LENGTH_MAX)
        port = free_server_port(self._directory, FIRST_PORT)
        return replace(new_login(self.name, port, free, free), options=OPTIONS)

    async def create(self, login: Login) -> None:
        await deferToThread(self._user)
        server = self._server(login)
        if server.directory.exists():
            raise DatabaseExistsError(f"there is already a server on port {login.port}")
        async with undo_on_failure(lambda: self.drop(login), "can't clean up the new database"):
            server.create()
            await server.ready(login, stays=False)

    async def drop(self, login: Login) -> None:
        if not login.external:
            await self._server(login).remove()
            self._servers.pop(login.port, None)

    async def set_password(self, login: Login) -> None:
        await self._server(login).ready(login, set_password=True)

    async def check(self, login: Login) -> None:
        if not login.database:
            raise DatabaseError(
                "the URL has no database name",
                "add the name that the app uses (test, unless its code sets another), as in "
                "mongodb://USER:PASSWORD@HOST/test?authSource=admin",
            )
        await self._ask("check", login)

    async def counts(self, login: Login) -> Mapping[str, int]:
        return await self.counts_up_to(login, None)

    async def counts_up_to(self, login: Login, limit: int | None) -> Mapping[str, int]:
        await self._ready(login)
        return (await self._run("counts", MongodbJob(login=login, limit=limit))).numbers

    async def size(self, login: Login) -> int:
        return sum((await self._ask("size", login)).values())

    async def activity(self, login: Login) -> int:
        await self._ready(login)
        answer = await self._run("logins", MongodbJob(login=login, key=self._server(login).key()))
        return sum(answer.numbers.values()) - self._own_logins[login.port]

    def shell(self, login: Login) -> ClientProgram:
        mongosh = program_path("mongosh", "MongoDB's shell")
        return ClientProgram(
            arguments=(mongosh, "--quiet", "--norc", "--nodb", "--eval", CONNECTING, "--shell"),
            env={"MONGODB_URI": url_of(self.name, login), "HOME": os.devnull},
        )

    # -- dumps

    def dumping(self, login: Login) -> ClientProgram:
        return self._dumping(MongodbJob(login=login))

    def _dumping(self, job: MongodbJob) -> ClientProgram:
        user = self._client_user(job.login)
        layout = LayoutQuery(arguments=self._as_client(LAYOUT, job).arguments, text="")
        starter = "" if user is None else "root"
        return replace(self._as_client(DUMP, job), layout=layout, user=starter)

    async def dump(self, login: Login, directory: Path) -> Sequence[str]:
        return await self.dump_into(login, DumpOutput(directory / self.file))

    async def dump_into(self, login: Login, output: DumpOutput) -> Sequence[str]:
        await self._ready(login)
        try:
            doubts = await self._dump(MongodbJob(login=login), output)
        except DatabaseError as error:
            if error.ended is None or error.ended.status != READ_POINT_LOST:
                raise
            doubts = await self._dump(MongodbJob(login=login, snapshot=False), output)
        return [f"in the database {login.database}, {doubt}" for doubt in doubts]

    async def _dump(self, job: MongodbJob, output: DumpOutput) -> Sequence[str]:
        """Write a dump; return warnings about it.

        It isn't streamed, because the server keeps a point-in-time view only for minutes.
        """
        dumper = self._dumping(job)
        layout = self._as_client(LAYOUT, job)
        user = getpwnam(dumper.user) if dumper.user else None
        try:
            _, doubts = await dump_until_schema_stable(
                lambda: output.write(self._clients, dumper, user),
                output.file,
                lambda: self._clients.query(layout, "", user, COUNT_SECONDS),
            )
        except DatabaseError as error:
            raise _explained(error) from None
        return doubts

    async def compare(self, login: Login, directory: Path) -> None:
        await self._ready(login)
        await self._read("compare", MongodbJob(login=login), directory)

    async def _read(self, action: Action, job: MongodbJob, directory: Path) -> Sequence[str]:
        with open_dump(directory / self.file) as dump:
            answer = await self._run(action, job, dump.fileno())
        return [*map(AdaptationRemark, answer.adaptations), *answer.omissions]

    async def load(self, login: Login, directory: Path) -> Sequence[str]:
        """Replace the whole content of the database by a dump.

        An external database is emptied once the dump has been found intact, and stays incomplete
        if the server then refuses it.
        """
        if login.external:
            return await run_shielded(self._read("load", MongodbJob(login=login), directory))
        remarks = await self.stage(login, directory)
        await run_shielded(self.switch(login, keep_old=False))
        return remarks

    async def check_privileges(self, login: Login) -> None:
        await self._ask("probe", login)

    async def empty(self, login: Login) -> None:
        await self._ask("empty", login)

    # -- IStagingEngine

    def can_stage(self, login: Login) -> bool:
        return not login.external

    async def stage(self, login: Login, directory: Path) -> Sequence[str]:
        present: tuple[str, ...] = ()
        with suppress(OodError):  # it may be damaged
            present = tuple(await self._ask("size", login))
        async with self._loads[login.port], self._server(login).staging(login) as trial:
            self._trials[login.port] = trial.port
            try:
                self.ports_changed()
                return await self._read("load", MongodbJob(login=trial, present=present), directory)
            finally:
                del self._trials[login.port]
                self.ports_changed()

    def trial_ports(self, login: Login) -> Sequence[int]:
        return [self._trials[login.port]] if login.port in self._trials else []

    async def switch(self, login: Login, *, keep_old: bool) -> str:
        async with self._loads[login.port]:
            return await self._server(login).switch(login, keep_old=keep_old)

    async def unstage(self, login: Login) -> None:
        if not login.external:
            async with self._loads[login.port]:
                await self._server(login).unstage()


def _explained(error: DatabaseError) -> DatabaseError:
    """Return the problem that a dump client has printed, or ``error`` if it has died."""
    lines = error.stderr.splitlines()
    explained = DatabaseError(*lines) if len(lines) in {1, 2} else error
    explained.ended = error.ended
    return explained
