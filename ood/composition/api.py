"""The API, the web page and ``/metrics``."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from pathlib import Path

from twisted.application.service import IService
from twisted.internet.threads import deferToThread

from ood.api.actions import RecordedResource
from ood.api.authentication import Mount
from ood.api.browser import caller_of
from ood.api.commands.files import AppFiles
from ood.api.commands.piped import PipedCommands
from ood.api.commands.ssh_command import OodCommands
from ood.api.commands.ssh_service import SshService
from ood.api.metrics import MetricsResource
from ood.api.operations.cluster import ClusterAccess
from ood.api.publiclistener import WEB_INTERFACE_APP
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite, WebInterfaceFiles
from ood.common.background import collect_in_slices, deferred
from ood.common.paths import (
    SSH_DIRECTORY,
    SSH_KEYS_FILE,
    TOKENS_FILE,
    UPLOADED_CERTS_DIRECTORY,
    UPLOADS_DIRECTORY,
    USERS_FILE,
)
from ood.composition.assembly import Subsystems
from ood.composition.diagnostics import DiagnosticsSubsystem
from ood.composition.foundation import SharedResources
from ood.control.apps.settings_history import SettingsHistory
from ood.control.databases.provisioning import DatabaseAdmin
from ood.control.incidents.commands import IncidentCommands
from ood.control.incidents.secret_rotation import SecretRotation
from ood.control.logs.search import LogSearch
from ood.control.mail import MailCommands
from ood.control.metrics import (
    app_metrics,
    backup_metrics,
    problem_metrics,
    proxy_metrics,
    tls_metrics,
    traffic_metrics,
)
from ood.databases.clients import ClientRunner
from ood.databases.dumps.unpacker import DumpUnpacker
from ood.interfaces import Histogram, IClusterFounder, IStore, Metric
from ood.interfaces.exports import IAppExports
from ood.model.access.grants import METRICS_GRANT
from ood.model.app_mail import mail_placeholders, with_mail
from ood.model.data.app_files import Persistence
from ood.model.data.erasure import Erasure
from ood.model.data.persistent_files import ChangedOwners
from ood.model.deployment.release import OnStep, resolve_app
from ood.model.monitoring.resources import MachineUsage
from ood.model.values.placeholders import INSTANCE, with_logins
from ood.persistent_files.core.persistence import persistence_of


def _resolve_variables(subsystems: Subsystems, name: str) -> dict[str, str]:
    """Return an app's own variables as its first worker gets them."""
    document, apps = subsystems.store.document, str(subsystems.base.home.apps)
    app = with_mail(document.app(name), document.settings)
    filled = resolve_app(apps, name, app, subsystems.public_url).env
    known = {**subsystems.runtime.context.logins(name), **mail_placeholders(app), INSTANCE: "0"}
    return with_logins({key: filled[key] for key in app.env}, known)


@deferred
async def _change_owners(subsystems: Subsystems, name: str) -> ChangedOwners:
    app = subsystems.store.document.app(name)
    async with subsystems.controller.locks.locked(name):
        return ChangedOwners(await subsystems.runtime.data.take_ownership(name, app))


def _find_persistence(
    store: IStore, name: str, path: str, is_directory: bool, writable: bool
) -> Persistence:
    app = store.document.app(name)
    if app.release is None:  # it runs in its own directory
        return "persistent"
    return persistence_of(path, app.shared, is_directory=is_directory, writable=writable)


def make_api(
    subsystems: Subsystems, usage: Callable[[], MachineUsage], diagnostics: DiagnosticsSubsystem
) -> Api:
    """Create the HTTP API, with the web interface and ``/metrics``, on top of the subsystems."""
    base, store, controller = subsystems.base, subsystems.store, subsystems.controller
    services = subsystems.network.balancer.resource(
        base.token,
        lambda: base.listeners(store.document),
        lambda request: caller_of(request).is_admin,
    )
    balancer = RecordedResource(
        subsystems.records.actions, "balancer", "Change the load balancer", services
    )
    metrics = MetricsResource(partial(_measure, subsystems), base.clock)
    tls = base.listening.api_tls
    databases = DatabaseAdmin(
        store,
        controller.machines,
        subsystems.runtime.databases,
        facts=subsystems.runtime.analyzer.of,
        configure=controller.configure,
        locked=controller.locks.locked,
        snapshots=subsystems.state.archives,
        clients=ClientRunner(base.reactor),
        unpacker=DumpUnpacker(ClientRunner(base.reactor), base.home.path),
        on_registered=subsystems.backups.review_gaps,
    )
    commands = PipedCommands(base.reactor, base.clock, subsystems.runtime.commands)
    api = Api(
        controller,
        base.token,
        mounts={
            "services": Mount(balancer, "X-AUTH-TOKEN", checks_token=True),
            "metrics": Mount(
                metrics,
                is_open=lambda: store.document.settings.metrics_access == "loopback",
                grant=METRICS_GRANT,
            ),
        },
        store=store,
        certificates=subsystems.network.certificates,
        history=subsystems.state.history,
        actions=subsystems.records.actions,
        builds=subsystems.state.builds,
        backups=subsystems.backups,
        erase=partial(_erase_app, subsystems, base.home.path),
        snapshots=controller.snapshots,
        storage=subsystems.storage,
        moves=subsystems.moves,
        clones=subsystems.cloning.clones,
        exports=partial(_make_exports, subsystems),
        profiles=diagnostics.profiles,
        privacy=controller.make_privacy(subsystems.public_url),
        variables=controller.deps.records.variables.table,
        resolved_variables=partial(_resolve_variables, subsystems),
        renames=subsystems.renames,
        commands=commands,
        files=AppFiles(commands, partial(_find_persistence, store)),
        change_owners=partial(_change_owners, subsystems),
        mail=MailCommands(controller.deps, controller.settings, subsystems.notifier),
        server_file=partial(
            controller.make_server_file,
            subsystems.runtime.databases,
            store.document.settings,
            base.settings_records,
            base.home,
            subsystems.machine_name,
        ),
        settings_history=SettingsHistory(
            store,
            base.settings_records,
            subsystems.runtime.context.serving,
            controller.settings,
            controller.machines,
            subsystems.machine_name,
        ),
        problems=subsystems.records.problems,
        diagnostics=diagnostics.service,
        usage=usage,
        usage_recorder=subsystems.usage,
        databases=databases,
        incidents=IncidentCommands(
            controller.machines,
            subsystems.state.intrusions,
            controller.readiness.steps,
            SecretRotation(
                store,
                controller,
                subsystems.runtime.databases,
                subsystems.network.secrets,
                subsystems.state.archives.variables,
                push_rotated=subsystems.network.pushes.announce_rotation,
            ),
        ),
        search=LogSearch(controller, base.home.path, base.reactor).search_locally,
        page=WebInterfaceFiles(
            users=base.home.path / USERS_FILE,
            tokens=base.home.path / TOKENS_FILE,
            ssh_keys=base.home.path / SSH_KEYS_FILE,
            uploads=base.home.path / UPLOADS_DIRECTORY,
            certificates=base.home.path / UPLOADED_CERTS_DIRECTORY,
            in_thread=deferToThread,
        ),
        events=base.events,
        clock=base.clock,
        tls_hosts=tls[1].hosts() if tls else frozenset(),
        web_url=partial(_web_url, subsystems),
        cluster=ClusterAccess(
            subsystems.cluster.admin if subsystems.cluster else None,
            partial(_make_founder, subsystems),
        ),
    )
    api.ssh_handlers.service = SshService(
        base.reactor,
        base.clock,
        deferToThread,
        base.home.path / SSH_DIRECTORY,
        keys=api.ssh_keys,
        grants=api.grants,
        commands=subsystems.runtime.commands,
        ood_commands=OodCommands(
            base.reactor, base.listening.api.getsockname()[1], api.root.ssh_callers
        ),
        databases=databases,
        downloads=api.downloads,
        actions=subsystems.records.actions,
    )
    return api


@deferred
async def _erase_app(
    subsystems: Subsystems, home: Path, name: str, purge: bool, report: OnStep
) -> Erasure:
    from ood.control.apps.erasure import AppEraser  # noqa: PLC0415 - few services ever need it

    controller = subsystems.controller
    eraser = AppEraser(controller.deps, controller.deletion, subsystems.backups, home)
    return await eraser.erase(name, purge, report)


def api_services(base: SharedResources, api: Api) -> list[IService]:
    """Return the API's services: on loopback, for other machines if configured, and for SSH."""
    tls = base.listening.api_tls
    apis = [ApiService(ApiSite(api, base.clock), base.listening.api, base.reactor, base.clock)]
    if tls:
        tls_site = ApiSite(api, base.clock)
        apis.append(ApiService(tls_site, tls[0], base.reactor, base.clock, tls=tls[1]))
    return [*apis, *filter(None, [api.ssh_handlers.service])]


def _web_url(subsystems: Subsystems) -> str:
    domain = subsystems.store.document.settings.web_domain
    return subsystems.public_url(domain, WEB_INTERFACE_APP) if domain else ""


def _make_exports(subsystems: Subsystems) -> IAppExports:
    from ood.control.exports import service, workspace  # noqa: PLC0415 - rarely used

    controller = subsystems.controller
    context = workspace.ExportContext(
        controller.deps,
        subsystems.base.home,
        subsystems.state.archives,
        subsystems.runtime.databases,
        controller.machines,
        controller.locks,
        controller.settings,
    )
    return service.AppExports(context)


def _make_founder(subsystems: Subsystems) -> IClusterFounder:
    """Return the service that creates or joins a cluster."""
    from ood.cluster.features.lifecycle.founder import ClusterFounder  # noqa: PLC0415 - only members load it

    base = subsystems.base
    return ClusterFounder(
        base.reactor,
        base.clock,
        base.home,
        base.file,
        facts=subsystems.runtime.analyzer.of,
        data=subsystems.runtime.data,
        databases=subsystems.runtime.databases,
        restart_service=subsystems.upgrade,
    )


def _sections(subsystems: Subsystems) -> Iterator[Sequence[Metric | Histogram]]:
    """Yield the metrics of one subsystem at a time, since several look at every app."""
    yield proxy_metrics(subsystems.network.proxies.totals())
    yield tls_metrics(subsystems.network.proxies.totals())
    yield traffic_metrics(subsystems.records.traffic)
    yield subsystems.network.certificates.metrics()
    yield problem_metrics(subsystems.records.problems.unresolved())
    yield backup_metrics(subsystems.backups.status(brief=True))


async def _measure(subsystems: Subsystems) -> list[Metric | Histogram]:
    of_apps = (app_metrics([status]) for status in subsystems.controller.statuses())
    return [
        *chain.from_iterable(await collect_in_slices(subsystems.clock, of_apps)),
        *chain.from_iterable(await collect_in_slices(subsystems.clock, _sections(subsystems), 1)),
        *await subsystems.network.balancer.metrics(),
    ]
