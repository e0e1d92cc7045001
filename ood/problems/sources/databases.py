"""Watches the servers of the apps' databases."""

from __future__ import annotations

import math
import os
import re
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from ood.common.background import InThread
from ood.control.databases.checks import login_remedy
from ood.databases.server_process import DATA, LOG
from ood.databases.service import Databases
from ood.errors import LossyRemedy, NotFoundError, OodError, Remedy
from ood.interfaces import IStore
from ood.interfaces.data import IMeasuringEngine
from ood.model.data.engines import PORTS
from ood.model.data.env_references import LOCAL_HOSTS
from ood.model.document import Document
from ood.model.logins import STANDBY_INSTANCE, Login
from ood.model.monitoring.problems import Trouble, TroubleRelation
from ood.model.remarks import UNUSABLE_DATABASE
from ood.problems.probe import PeriodicProbe
from ood.problems.service import ProblemService
from ood.problems.sources.checks import ConcurrentChecks
from ood.problems.sources.core.handshakes import HANDSHAKES, NeedsClientError
from ood.problems.sources.core.words import needed_by_clause
from ood.problems.sources.database_ping import SILENT, STOPPED, ping_database
from ood.problems.sources.volumes import WriteLocation
from ood.procmon.core.causes import CrashCause
from ood.system import processes
from ood.system.listeners import ListeningProcess, find_listener
from ood.system.services import mariadb_unit, unit_action

KIND = UNUSABLE_DATABASE
LOOK_SECONDS = 15.0
LASTING_SECONDS = 30.0
"""A restart of a server, as for an upgrade or a restore, takes less."""
CLIENT_SECONDS = 45.0
"""Interval for a working server that only its client program can check, which costs 20 ms."""
RECOVERY_SECONDS = 45.0
"""Time for a server to start again after its disk was full."""
PROGRAMS = frozenset({"postgres", "mariadbd", "mysqld", "mongod", "redis-server", "valkey-server"})
PACKAGED: dict[str, tuple[str, ...]] = {
    "postgres": ("postgresql", "/var/lib/postgresql"),
    "mariadb": (mariadb_unit(), "/var/lib/mysql", "/var/lib/mariadb"),
    "mongodb": ("mongod", "/var/lib/mongodb"),
    "redis": ("redis-server", "/var/lib/redis"),
}
"""The units and data directories of Debian's packages."""
REFUSED = re.compile(r"\bERROR (1044|1045|1049|4151) ")
"""MariaDB refuses or has locked one app's login, or lacks its database; the server works."""

_Key = tuple[str, str, int]


@dataclass
class _Server:
    """A monitored database server, with the results of its last check.

    :ivar login: of the first of its apps.
    :ivar own: its directory, if ood runs it.
    :ivar fault: what is wrong with it, to follow its name; None before the first look.
    :ivar refusal: the same for ``login`` alone; it stays while the server fails.
    :ivar listener: its process when it last ran, if it is on this machine.
    :ivar client_at: when its client program last checked it; None if that isn't needed.
    :ivar disk_full_at: when its disk was last seen to be full.
    """

    title: str
    login: Login
    own: Path | None
    apps: tuple[str, ...] = ()
    fault: str | None = None
    refusal: str = ""
    listener: ListeningProcess | None = None
    client_at: float | None = None
    disk_full_at: float = -math.inf

    @property
    def is_local(self) -> bool:
        return self.login.host.lower() in LOCAL_HOSTS

    @property
    def package(self) -> tuple[str, str] | None:
        """Its unit and data directory, if it is a package's."""
        login = self.login
        is_usual = self.is_local and login.port == PORTS.get(login.engine)
        unit, *paths = PACKAGED.get(login.engine, ("",))
        is_system = self.own is None and (is_usual or not login.external)
        return next(((unit, path) for path in paths if is_system and os.path.lexists(path)), None)

    @property
    def subject(self) -> str:
        login = self.login
        if login.external:
            return f"{self.title} at {login.host}{f':{login.port}' if login.port else ''}"
        if str(login.instance).startswith(STANDBY_INSTANCE):
            return f"{self.title} on port {login.port}"
        if login.instance:
            return f"{self.title} for clones on port {login.port}"
        has_several = login.engine in {"mongodb", "redis"}
        return f"{self.title} on port {login.port}" if has_several else self.title


class DatabaseProbe(PeriodicProbe):
    """Periodically checks that the database servers of running apps respond.

    :param directory: where ood keeps the servers that it runs.
    :ivar is_disk_full: whether the disk of the database server with this name is full.
    :ivar shortage: returns what an app's server has run out of, given the fault that it reports.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        store: IStore,
        databases: Databases,
        *,
        directory: Path,
        problems: ProblemService,
        in_thread: InThread,
    ) -> None:
        super().__init__(clock, LOOK_SECONDS, self._survey)
        self._ping = partial(ping_database, reactor, clock, in_thread)
        self._store, self._databases, self._directory = store, databases, directory
        self._problems, self._in_thread = problems, in_thread
        self._now = problems.clock.seconds
        self._checks: ConcurrentChecks[_Key, str] = ConcurrentChecks(clock, self._background)
        self._servers: dict[_Key, _Server] = {}
        self.is_disk_full: Callable[[str], bool] = lambda _: False
        self.shortage: Callable[[str, str], CrashCause | None] = lambda _app, _fault: None

    def write_locations(self) -> Iterator[WriteLocation]:
        """Yield the directories that the servers on this machine write to."""
        for server in self._servers.values():
            paths = [server.listener.directory] if server.listener else []
            if server.own is not None:
                paths.append(str(server.own / DATA))
            elif not paths and server.package:
                paths.append(server.package[1])
            for path in paths:
                yield WriteLocation(path, server.subject, server.apps)
                yield WriteLocation(
                    f"{path}/pg_wal", server.subject, server.apps
                )  # it may be a link

    async def size(self, app: str, subjects: Container[str]) -> int | None:
        """Return the bytes of the databases that ood has created for an app on these servers.

        :returns: None if there are none, or one can't be measured.
        """
        servers = [one for one in self._servers.values() if one.subject in subjects]
        places = {(one.login.engine, one.login.port) for one in servers if app in one.apps}
        logins = [
            login
            for login in self._databases.of(app)
            if (login.engine, login.port) in places and not login.external
            if login.engine != "redis"  # its size is that in memory
        ]
        with suppress(OodError):
            engines = ((self._databases.engine_of(login), login) for login in logins)
            sizes = [
                await IMeasuringEngine(engine).size(login)
                for engine, login in engines
                if IMeasuringEngine.providedBy(engine)
            ]
            return sum(sizes) if sizes else None
        return None

    async def _survey(self) -> list[Trouble]:
        self._update_servers()
        faults = await self._checks.run(
            {key: partial(self._check, server) for key, server in self._servers.items()}
        )
        for key, server in self._servers.items():
            fault = faults.get(key, SILENT)
            if not fault or REFUSED.search(fault):
                server.refusal, fault = fault, ""
            if fault not in (server.fault, STOPPED) and server.is_local:
                found = await self._in_thread(find_listener, server.login.port, PROGRAMS)
                server.listener = found or server.listener
            server.fault = fault
            if self.is_disk_full(server.subject):
                server.disk_full_at = self._now()
        servers, document = self._servers.values(), self._store.document
        troubles = [self._explained(server) for server in servers if self._is_own_fault(server)]
        troubles += (_refusal(server, document) for server in servers if server.refusal)
        return [  # it explains what is already listed about its apps
            replace(trouble, is_listed_early=any(map(self._problems.listed_for, trouble.apps)))
            for trouble in troubles
        ]

    def _explained(self, server: _Server) -> Trouble:
        """Blame the app that has used a server up, if one has; then the server needs no repair."""
        trouble = _trouble(server, self._store.document)
        if shortage := self.shortage(server.apps[0], server.fault or ""):
            cause = shortage.text + needed_by_clause(server.apps)
            return replace(trouble, cause=cause, remedies=shortage.remedies)
        return trouble

    def _is_own_fault(self, server: _Server) -> bool:
        """Whether a server fails, and not for a full disk or a cluster's outage."""
        kinds = {problem.kind for app in server.apps for problem in self._problems.of_app(app)}
        is_standby = str(server.login.instance).startswith(STANDBY_INSTANCE)
        if "passive_member" in kinds or (is_standby and kinds & {"machine", "standby_choice"}):
            return False  # ood keeps it stopped
        if not server.fault or self._now() - server.disk_full_at > RECOVERY_SECONDS:
            return bool(server.fault)
        lasting = ((problem.kind, problem.subject) for problem in self._problems.unresolved())
        return (KIND, server.subject) in lasting

    def _update_servers(self) -> None:
        """Follow the databases of the running apps."""
        apps, before, self._servers = self._store.document.apps, self._servers, {}
        for name in self._databases.names():
            for login in self._databases.of(name) if name in apps and apps[name].running else ():
                host = login.host.lower()
                key = (login.engine, "" if host in LOCAL_HOSTS else host, login.port)
                with suppress(NotFoundError):  # a plugin that was uninstalled
                    if key not in self._servers:
                        self._servers[key] = self._server(login, before.get(key))
                    self._servers[key].apps += (name,)

    def _server(self, login: Login, known: _Server | None) -> _Server:
        if known is not None and known.login == login:
            known.apps = ()
            return known
        shared = self._directory / (login.instance or login.engine)
        logs = () if login.external else (shared / str(login.port) / LOG, shared / LOG)
        own = next((log.parent for log in logs if log.exists()), None)
        server = _Server(self._databases.engine(login.engine).title, login, own)
        # The app's password may only leave the machine in the way that its URL says.
        may_need_tls = login.engine != "postgres" and login.options and not server.is_local
        is_socket = login.host.startswith(("/", "%")) or "host=" in login.options
        # Its URL may ask for TLS from the first byte on, or lead to several servers.
        needs_driver = login.engine == "mongodb" and login.external
        if login.engine not in HANDSHAKES or may_need_tls or is_socket or needs_driver:
            server.client_at = -math.inf
        return server

    async def _check(self, server: _Server) -> str:
        login = server.login
        if server.client_at is None:
            with suppress(NeedsClientError):
                return await self._ping(login, HANDSHAKES[login.engine])
        elif self._now() - server.client_at < CLIENT_SECONDS and not (
            server.fault or server.refusal
        ):
            return ""
        server.client_at = self._now()
        try:
            await self._databases.engine_of(login).check(login)
        except OodError as error:
            return f"can't be used ({error.message.rstrip('.')})"
        return ""


def _trouble(server: _Server, document: Document) -> Trouble:
    keeps_ending = server.own is not None and server.fault == STOPPED
    fault = f"{STOPPED} and fails to restart" if keeps_ending else server.fault
    return Trouble(
        kind=KIND,
        subject=server.subject,
        cause=f"{server.subject} {fault}{needed_by_clause(server.apps)}",
        remedies=(_remedy(server, document),),
        apps=server.apps,
        after_seconds=LASTING_SECONDS,
        relation=TroubleRelation.CAUSE,
    )


def _refusal(server: _Server, document: Document) -> Trouble:
    apps = server.apps[:1]
    return Trouble(
        kind=KIND,
        subject=f"{apps[0]} in {server.subject}",
        cause=f"{server.subject} {server.refusal}{needed_by_clause(apps)}",
        remedies=(login_remedy(document, apps[0], server.login, server.refusal),),
        apps=apps,
        after_seconds=LASTING_SECONDS,
        relation=TroubleRelation.CAUSE,
    )


def _remedy(server: _Server, document: Document) -> Remedy:
    sudo, listener = "sudo " if os.geteuid() == 0 else "", server.listener
    if server.fault == SILENT and listener and processes.is_alive(listener.process):
        pid = listener.process.pid
        if processes.status_field(pid, "State") == "T":
            return Remedy("resume its suspended process", f"{sudo}kill -CONT {pid}")
        if server.own is not None:
            text = "kill it so that ood starts it again; writes that it hasn't saved are lost"
            return LossyRemedy(text, f"{sudo}kill -KILL {pid}")
    if server.own is not None:
        command = f"{sudo}tail {quote(str(server.own / LOG))}"
        return Remedy("correct the error in its log", command)
    if server.package:
        unit = server.package[0]
        if server.fault == STOPPED:
            return Remedy("start it", unit_action("start", unit))
        return Remedy("restart it", unit_action("restart", unit))
    return login_remedy(document, server.apps[0], server.login, server.fault or "")
