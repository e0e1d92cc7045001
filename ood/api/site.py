"""Composes the API's resources."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any

from twisted.internet.defer import maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import Clock
from twisted.web.resource import IResource
from twisted.web.server import Site

from ood.api.access.authorizer import AppAuthorizer
from ood.api.access.grants import AppGrants
from ood.api.access.tokens import TokenStore
from ood.api.actions import with_action_log
from ood.api.adminpage import AdminPage
from ood.api.authentication import AuthenticatingRoot, LimitedRequest, Mount
from ood.api.commands.files import AppFiles
from ood.api.commands.history import CommandHistory
from ood.api.commands.piped import PipedCommands
from ood.api.commands.ssh_keys import KeyStore
from ood.api.downloads import MOUNT, Downloads
from ood.api.eventstream import EventStreams
from ood.api.openapi import openapi_document
from ood.api.operation import Dispatcher, Operation, Role
from ood.api.operations import OPERATIONS
from ood.api.operations.account import AccountHandlers
from ood.api.operations.apps import AppHandlers
from ood.api.operations.backups import BackupHandlers, MoveHandlers
from ood.api.operations.catalog import CatalogHandlers
from ood.api.operations.certificates import CertificateHandlers
from ood.api.operations.clones import CloneHandlers
from ood.api.operations.cluster import ClusterAccess, ClusterHandlers, FloatingIpHandlers
from ood.api.operations.commands import CommandHandlers
from ood.api.operations.databases import DatabaseHandlers
from ood.api.operations.diagnostics import DiagnosticsHandlers
from ood.api.operations.erasure import EraseApp, ErasureHandlers
from ood.api.operations.exports import ExportHandlers
from ood.api.operations.files import FileHandlers
from ood.api.operations.incidents import IncidentHandlers
from ood.api.operations.mail import MailHandlers
from ood.api.operations.monitoring import MonitoringHandlers, SearchLog
from ood.api.operations.owners import ChangeOwners, OwnerHandlers
from ood.api.operations.plans import PlanHandlers
from ood.api.operations.privacy import PrivacyHandlers
from ood.api.operations.problems import ProblemHandlers
from ood.api.operations.profiles import ProfileHandlers
from ood.api.operations.releases import BuildHandlers, ReleaseHandlers
from ood.api.operations.renames import RenameHandlers
from ood.api.operations.server_file import ServerFileHandlers
from ood.api.operations.service import ServiceHandlers
from ood.api.operations.settings_history import SettingsHistoryHandlers
from ood.api.operations.snapshots import SnapshotHandlers
from ood.api.operations.ssh_keys import SshKeyHandlers
from ood.api.operations.standbys import StandbyHandlers
from ood.api.operations.tokens import TokenHandlers
from ood.api.operations.usage import UsageHandlers
from ood.api.operations.variables import FindVariables, ResolveVariables, VariableHandlers
from ood.api.operations.web_interface import WebInterfaceHandlers
from ood.api.public.accounts import PublicAccounts
from ood.api.public.authentication import PublicRoot
from ood.api.public.page import PublicPage
from ood.api.responses import WebRequest
from ood.api.router import Handler, Router
from ood.api.sessions import Sessions
from ood.api.status_changes import Plain
from ood.api.transcript import with_transcript
from ood.api.uploads import Uploads
from ood.api.users import UserStore
from ood.common.background import InThread
from ood.events.action_log import ActionLog
from ood.events.bus import EventBus
from ood.events.consent import on_request
from ood.interfaces import IBuilds, ICertificateAdmin, IController, IStatsHistory, IStore
from ood.interfaces.backups import IBackups, IMoves
from ood.interfaces.clones import IClones
from ood.interfaces.data import IDatabaseAdmin
from ood.interfaces.diagnostics import IDiagnostics
from ood.interfaces.exports import IAppExports
from ood.interfaces.incidents import IIncidentCommands
from ood.interfaces.mail import IMail
from ood.interfaces.privacy import IPrivacy
from ood.interfaces.problems import IProblems
from ood.interfaces.profiles import IProfiles
from ood.interfaces.renames import IRenames
from ood.interfaces.server_file import IServerFile
from ood.interfaces.settings_history import ISettingsHistory
from ood.interfaces.storage import ISnapshotCommands, IStorageReports
from ood.model.monitoring.resources import MachineUsage
from ood.model.remarks import LOSSES_HEADER
from ood.traffic.usage.recorder import UsageRecorder

IDLE_SECONDS = 60
"""Idle timeout of connections, because reconnecting is cheap."""
NO_MOUNTS: Mapping[str, Mount] = MappingProxyType({})
"""No additional resources."""


@dataclass(frozen=True)
class WebInterfaceFiles:
    """The paths at which the API stores its users, tokens and uploaded files.

    :ivar users: the file of users.
    :ivar tokens: the file of named API tokens.
    :ivar ssh_keys: the file of SSH keys.
    :ivar uploads: the directory of uploads, and of downloads that are being written.
    :ivar certificates: the directory of uploaded certificates.
    :ivar in_thread: hashes passwords.
    """

    users: Path | None = None
    tokens: Path | None = None
    ssh_keys: Path | None = None
    uploads: Path | None = None
    certificates: Path | None = None
    in_thread: InThread = maybeDeferred


NO_CLUSTER = ClusterAccess()
"""A machine that can't create or join a cluster."""
NO_FILES = WebInterfaceFiles()
"""No users, and no uploads."""


class Api:
    """Assembles the HTTP API: its handlers, authentication and root resources.

    Operations respond with 503 if the subsystem that they need is absent.

    :ivar root: the resource: authentication, mounts and routes.
    :ivar public_root: the same for the public domain.
    :ivar sessions: the web interface's sessions.
    :param token: the clients' token.
    :param mounts: additional resources at the root, by first path segment.
    :param actions: the history, which gets a line for each change.
    :param events: the event bus; none by default.
    :param clock: measures intervals; by default a clock that never advances.
    :param tls_hosts: valid values of Host in requests with TLS.
    :param web_url: returns the URL of the public domain; empty without one.
    :param cluster: the machine's cluster, or a way to create or join one.
    :ivar streams: the clients of the event stream.
    :ivar extras: returns additional data for the event stream.
    :ivar dispatcher: in a cluster, decides which machine carries out a request.
    :ivar address_handlers: get the floating IPs in a cluster.
    :ivar cluster_handlers: get a way to query the other machines in a cluster.
    """

    def __init__(
        self,
        controller: IController,
        token: str,
        mounts: Mapping[str, Mount] = NO_MOUNTS,
        *,
        store: IStore | None = None,
        certificates: ICertificateAdmin | None = None,
        history: IStatsHistory | None = None,
        actions: ActionLog | None = None,
        builds: IBuilds | None = None,
        databases: IDatabaseAdmin | None = None,
        incidents: IIncidentCommands | None = None,
        search: SearchLog | None = None,
        backups: IBackups | None = None,
        erase: EraseApp | None = None,
        clones: IClones | None = None,
        exports: Callable[[], IAppExports] | None = None,
        profiles: IProfiles | None = None,
        privacy: IPrivacy | None = None,
        variables: FindVariables | None = None,
        resolved_variables: ResolveVariables | None = None,
        renames: IRenames | None = None,
        mail: IMail | None = None,
        commands: PipedCommands | None = None,
        files: AppFiles | None = None,
        change_owners: ChangeOwners | None = None,
        server_file: Callable[[], IServerFile] | None = None,
        settings_history: ISettingsHistory | None = None,
        snapshots: ISnapshotCommands | None = None,
        storage: IStorageReports | None = None,
        moves: IMoves | None = None,
        problems: IProblems | None = None,
        diagnostics: IDiagnostics | None = None,
        usage: Callable[[], MachineUsage] | None = None,
        usage_recorder: UsageRecorder | None = None,
        page: WebInterfaceFiles = NO_FILES,
        events: EventBus | None = None,
        clock: IReactorTime | None = None,
        tls_hosts: frozenset[str] = frozenset(),
        web_url: Callable[[], str] = lambda: "",
        cluster: ClusterAccess = NO_CLUSTER,
    ) -> None:
        clock = clock or Clock()
        build_handlers = BuildHandlers(controller, builds)
        problem_handlers = ProblemHandlers(controller, problems, usage)
        self.actions = actions
        self.dispatcher: Dispatcher | None = None
        self.extras: Callable[[], Plain] = lambda: {
            **build_handlers.stream_extras(),
            **problem_handlers.stream_extras(),
            **({} if actions is None else {"actions": actions.revision}),
        }
        self.streams = EventStreams(controller, events or EventBus(), clock, extras=self.extras)
        self.sessions = sessions = Sessions(clock, token)
        self.users = users = UserStore(page.users, clock, page.in_thread)
        self.accounts = PublicAccounts(users)
        self.tokens = TokenStore(page.tokens, clock)
        self.grants = AppGrants(controller, store)
        self._uploads = Uploads(page.uploads, clock, page.certificates)
        self.downloads = Downloads(page.uploads, clock)
        self.ssh_keys = KeyStore(page.ssh_keys, clock)
        self.ssh_handlers = SshKeyHandlers(self.ssh_keys, self.grants)
        self.address_handlers = FloatingIpHandlers()
        self.standby_handlers = StandbyHandlers()
        self.cluster_handlers = ClusterHandlers(cluster)
        self.diagnostics_handlers = DiagnosticsHandlers(controller, diagnostics)
        self.move_handlers = MoveHandlers(moves)
        self.usage_handlers = UsageHandlers(usage_recorder)
        web_handlers = WebInterfaceHandlers(
            sessions, users, self._uploads, self.grants, accounts=self.accounts, web_url=web_url
        )
        self._groups = (
            MonitoringHandlers(
                controller,
                self.streams,
                clock=clock,
                history=history,
                search=search,
                actions=actions,
            ),
            self.usage_handlers,
            problem_handlers,
            self.diagnostics_handlers,
            AppHandlers(controller),
            ReleaseHandlers(controller),
            SnapshotHandlers(controller, snapshots, storage, clock),
            PlanHandlers(controller),
            VariableHandlers(controller, variables, resolved_variables),
            CatalogHandlers(),
            CloneHandlers(controller, clones),
            ExportHandlers(controller, exports),
            ProfileHandlers(controller, profiles),
            PrivacyHandlers(controller, privacy),
            RenameHandlers(controller, renames),
            MailHandlers(controller, mail),
            OwnerHandlers(controller, change_owners),
            build_handlers,
            ServiceHandlers(controller, store, openapi_document),
            SettingsHistoryHandlers(controller, store, settings_history),
            ServerFileHandlers(server_file),
            web_handlers,
            AccountHandlers(sessions, users, web_handlers.describe, web_url),
            TokenHandlers(self.tokens, self.grants),
            self.ssh_handlers,
            CommandHandlers(controller, commands, CommandHistory(actions)),
            FileHandlers(controller, files, self.downloads, backups, CommandHistory(actions)),
            CertificateHandlers(certificates, self._uploads),
            DatabaseHandlers(controller, databases, self.downloads),
            IncidentHandlers(controller, incidents),
            self.cluster_handlers,
            self.address_handlers,
            self.standby_handlers,
            BackupHandlers(backups),
            ErasureHandlers(erase),
            self.move_handlers,
        )
        public = frozenset(one.path for one in OPERATIONS if one.role == Role.ANYBODY)
        mounts = {
            "ui": Mount(AdminPage(sessions, users), checks_token=True),
            MOUNT: Mount(self.downloads, checks_token=True),
            **mounts,
        }
        routes = [
            (operation, self._with_dispatch(operation, getattr(group, operation.name)))
            for group in self._groups
            for operation in group.operations()
        ]
        if actions is not None:
            routes = [(route[0], with_action_log(actions, *route)) for route in routes]
        router = Router(routes)
        gate = AppAuthorizer(self.grants, self._uploads)
        self.root = AuthenticatingRoot(
            router,
            token,
            mounts,
            public,
            sessions,
            tokens=self.tokens,
            gate=gate,
            tls_hosts=tls_hosts,
        )
        public_page = PublicPage(sessions, users, self.accounts)
        self.public_root = PublicRoot(
            self.root, public_page, token, sessions, tokens=self.tokens, gate=gate
        )

    def _with_dispatch(self, operation: Operation, handler: Handler) -> Handler:
        async def handle(request: WebRequest, **parameters: str) -> object:
            here = partial(handler, request, **parameters)
            with on_request(request.getHeader(LOSSES_HEADER) or ""):
                if self.dispatcher is None:
                    return await here()
                return await self.dispatcher.dispatch(operation, request, parameters, here)

        return with_transcript(operation, handle)

    def stop(self) -> None:
        """End every open response; remove unused uploads."""
        for group in self._groups:
            group.stop()
        self.downloads.stop()
        self._uploads.clear()


class ApiSite(Site):
    """The API as a protocol factory.

    :param reactor: for the timeouts of connections.
    :param root: the resource; by default the API's.
    :ivar api: the API.
    :ivar working: connections with a request in progress.
    """

    def __init__(
        self, api: Api, reactor: IReactorTime | None, *, root: IResource | None = None
    ) -> None:
        untyped: Any = super()
        untyped.__init__(root or api.root, LimitedRequest, timeout=IDLE_SECONDS, reactor=reactor)
        self.api = api
        self.working: set[object] = set()

    def log(self, request: WebRequest) -> None:
        """Skip the access log; the effects of commands are logged instead."""
