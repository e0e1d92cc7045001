"""Reports standbys, refuses what would break them, and loads their code where it is needed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from shlex import quote
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.api.operation import Operation
from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.packages import PackageFollower, WantedPackages
from ood.cluster.features.standby_files import current_at
from ood.cluster.features.view.quorum import quorum_trouble
from ood.cluster.membership.coordinator import choose_coordinator
from ood.cluster.store.standbys import STANDBYS, StandbyRecords
from ood.common.background import BackgroundService, deferred
from ood.common.clock import wall_time
from ood.errors import ConflictError, LossyRemedy, Remedy, UnavailableError
from ood.interfaces.standbys import IStandbys
from ood.model.cluster.recovery import describe_age
from ood.model.cluster.standbys import ALERT_SECONDS, STANDBYS_DIRECTORY, Standby, StandbyStatus
from ood.model.document import App, Document
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.problems import Trouble, TroubleRelation

if TYPE_CHECKING:
    from ood.cluster.features.standby.commands import StandbyCommands

REFUSED = {
    "delete_app": "be deleted",
    "rename_app": "be renamed",
    "move_app": "be moved",
    "add_database": "get another database",
    "remove_database": "lose a database",
    "remove_database_with_copy": "lose a database",
    "renew_secrets": "get new database passwords",
}
"""The API's operations that would reach only one of the two copies."""


def _refusal(app: str, action: str, *remedies: Remedy) -> ConflictError:
    remove = Remedy("remove the standby first", f"ood standby remove {quote(app)}")
    return ConflictError(f"{app} can't {action} while it has a standby", (*remedies, remove))


def check_change(records: StandbyRecords, before: Document, after: Document) -> None:
    """Check that apps with a standby stay with their leader, and keep the user that is fenced.

    :raises ConflictError: one wouldn't.
    """
    for name, standby in records.by_app.items():
        old, new = before.apps.get(name), after.apps.get(name)
        if old is None:
            continue
        if new is None:
            raise _refusal(name, "be deleted")
        if new.machines not in {old.machines, (records.leader(standby),)}:
            switch = Remedy("to run it on its standby", f"ood standby switch {quote(name)}")
            raise _refusal(name, "change its servers", switch)
        if [other for other, app in after.apps.items() if app.user == standby.user] != [name]:
            raise _refusal(name, "change or share its user")
        if new.release is None or not new.is_program:
            raise _refusal(name, "run without a release of a program")


@implementer(IStandbys)
class Standbys(BackgroundService):
    """The standbys of the cluster, on any member; also a :class:`~ood.api.operation.Dispatcher`."""

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, records: StandbyRecords
    ) -> None:
        super().__init__()
        self._cluster, self._deps, self._records = cluster, deps, records
        self._members = cluster.members
        self._dispatcher = deps.api.dispatcher
        self._packages = PackageFollower(deps.clock, self._background)
        self._loaded: StandbyCommands | None = None
        self._excused_until: dict[str, float] = {}
        if any((deps.home.path / STANDBYS_DIRECTORY).glob("*")):
            records.holds = self._commands.copies.holds  # before any app starts

    @property
    def _commands(self) -> StandbyCommands:
        if self._loaded is None:
            from ood.cluster.features.standby import commands  # noqa: PLC0415 - few servers need it

            self._loaded = commands.StandbyCommands(self._cluster, self._deps, self._records)
            self._records.holds = self._loaded.copies.holds
        return self._loaded

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._cluster.shared.watch(STANDBYS, self._changed),
            self._deps.store.subscribe(self._expect),
            self._deps.store.subscribe(self._follow_packages),
        )
        self._converge()

    @deferred
    async def stopService(self) -> None:
        """Leave Patroni running, for the next version of ood."""
        await super().stopService()
        if self._loaded is not None:
            await self._loaded.copies.leave()

    async def shut_down(self) -> None:
        """Hand this member's apps over to their standbys, and stop Patroni."""
        if self._loaded is not None:
            await self._loaded.shut_down()

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        self._records.apply(values)
        self._converge()

    def _converge(self) -> None:
        standbys = self._records.by_app.values()
        self._expect(self._deps.store.document)
        self._follow_packages(self._deps.store.document)
        if self._loaded or any(self._members.me in standby.addresses for standby in standbys):
            self._commands.copies.converge()

    def _follow_packages(self, document: Document) -> None:
        for name, standby in self._records.by_app.items():
            if self._members.me in standby.addresses and (app := document.apps.get(name)):
                version = int(standby.profile.version or 0)
                wanted = WantedPackages(app.system_packages, app.postgres_extensions, version)
                self._packages.follow(name, wanted)

    def _expect(self, document: Document) -> None:
        """Have requests wait while an app is on its way from one member to the other."""
        apps = {name: document.apps.get(name) for name in self._records.by_app}
        self._deps.proxies.expect_workers(
            {name for name, app in apps.items() if app and (app.running or app.maintenance)},
            "standbys",
        )

    @property
    def _all(self) -> dict[str, Standby]:
        """The standbys by app, including those that only this member remembers."""
        local = self._loaded.copies.by_app if self._loaded else {}
        return {app: copy.standby for app, copy in local.items()} | self._records.by_app

    def statuses(self) -> Sequence[StandbyStatus]:
        return [self._records.describe(standby) for _, standby in sorted(self._all.items())]

    def add(self, app: str, machine: str) -> Deferred[StandbyStatus]:
        return self._background.start(self._commands.add(app, machine))

    def switch(self, app: str) -> Deferred[StandbyStatus]:
        return self._background.start(self._commands.switch(app))

    def remove(self, app: str, *, force: bool) -> Deferred[None]:
        command = self._commands.choose if force else self._commands.remove
        return self._background.start(command(app))

    async def prepare(self, request: WebRequest) -> object:
        return await self._commands.prepare(json_body(request))

    async def system(self, _request: WebRequest) -> object:
        return self._commands.system()

    async def warn_after_update(self, app: str, before: App) -> str:
        return await self._loaded.warn_after_update(app, before) if self._loaded else ""

    def report_soon(self) -> None:
        if self._loaded is not None and self.running:
            self._loaded.copies.converge()

    def check_startable(self, app: str) -> None:
        """Check that an app with a standby has a leader, or is about to get one."""
        if (standby := self._all.get(app)) is None:
            return
        if not self._cluster.shared.quorum:
            trouble = quorum_trouble(self._cluster, self._deps)
            raise UnavailableError(
                f"{app} can't run while the cluster has no quorum", trouble.remedies
            )
        if self._records.describe(standby).needs_choice:
            trouble = self._choice(standby)
            raise ConflictError(trouble.cause.removesuffix("."), trouble.remedies)

    async def dispatch(
        self,
        operation: Operation,
        request: WebRequest,
        parameters: Mapping[str, str],
        here: Callable[[], Awaitable[object]],
    ) -> object:
        if operation.name in REFUSED and parameters["app"] in self._all:
            raise _refusal(parameters["app"], REFUSED[operation.name])
        if operation.name in {"start_app", "restart_app"}:
            self.check_startable(parameters["app"])
        if operation.name in {"remove_machine", "leave_cluster"} and self._cluster.shared.quorum:
            machine = parameters.get("machine", self._members.me)
            for app, standby in self._records.by_app.items():
                if machine in standby.addresses:
                    raise _refusal(app, f"do without {machine}")
        assert self._dispatcher is not None
        return await self._dispatcher.dispatch(operation, request, parameters, here)

    def troubles(self) -> list[Trouble] | None:
        if self._all and not self._members.answering:
            return None
        return [trouble for standby in self._all.values() for trouble in self._troubles(standby)]

    def _troubles(self, standby: Standby) -> Iterator[Trouble]:
        """Yield a standby's trouble on one member: its leader, else its standby, else any."""
        status, members, app = self._records.describe(standby), self._members, standby.app
        if error := self._packages.errors.get(app):
            cause = f"{app} may not work on {members.me} after a failover: {error}."
            yield Trouble(kind="standby", subject=app, topic=members.me, cause=cause, apps=(app,))
        present = (name for name in (status.leader, status.standby) if name in members.answering)
        reporter = next(present, None) or choose_coordinator(members)
        if app in self._records.by_app and (reporter != members.me or standby.pinned):
            return
        if status.needs_choice:
            if app in self._deps.store.document.apps:
                yield self._choice(standby)
            return
        if not status.in_sync and status.reason != status.gap:  # a gap has its own trouble
            yield Trouble(
                kind="standby",
                subject=app,
                cause=f"The standby of {app} on {status.standby} is not in sync: {status.reason}.",
                remedies=(Remedy("", "ood standby"),),
                apps=(app,),
                after_seconds=ALERT_SECONDS,
                is_reported_elsewhere=self._is_away(status.standby),
            )
        if self._loaded is not None:
            yield from self._loaded.unmet_requirements(app)

    def _choice(self, standby: Standby) -> Trouble:
        """Describe an app that is down until its leader returns, or a copy is chosen."""
        status, app, me = self._records.describe(standby), standby.app, self._members.me
        cause = (
            f"{app} is down: {status.reason}. It last ran on {status.leader}, and the copy on "
            f"{status.standby} may lack rows."
        )
        if status.gap:
            cause += f" That copy is incomplete: {status.gap}."
        if time := current_at(self._deps.home.path, standby):
            cause += f" The copy on {me} {describe_age(time, wall_time())}."
        command = f"ood standby remove {quote(app)} --force"
        remedies: tuple[Remedy, ...]
        if self._records.is_forgotten(standby):
            text = "to choose a copy, without what only the other one has, run on its server"
            remedies = (LossyRemedy(text, f"{command} && ood start {quote(app)}"),)
        else:
            text = f"if it is gone for good, give up its newer data, and run on {status.standby}"
            wait = Remedy(f"start or reconnect {status.leader}, which loses nothing")
            remedies = (wait, LossyRemedy(text, command))
        return Trouble(
            kind="standby_choice",
            subject=app,
            cause=cause,
            remedies=remedies,
            apps=(app,),
            relation=TroubleRelation.CAUSE,
            condition=DOWN,
            after_seconds=ALERT_SECONDS,
        )

    def _is_away(self, machine: str) -> bool:
        """Whether a member has its own alert for being away, or has only just returned."""
        now = self._deps.clock.seconds()
        if machine in self._members.machines and machine not in self._members.answering:
            self._excused_until[machine] = now + ALERT_SECONDS
        return now < self._excused_until.get(machine, now)


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Offer standbys, and resume those that have a copy on this member."""
    assert cluster.standbys is not None
    standbys = Standbys(cluster, deps, cluster.standbys)
    deps.api.dispatcher = deps.api.standby_handlers.standbys = standbys
    deps.controller.machines.standby = cluster.standbys.status
    deps.controller.machines.check_startable = standbys.check_startable
    deps.controller.machines.standby_warning = standbys.warn_after_update
    deps.interruptions.is_standby, deps.interruptions.saved = cluster.holds, standbys.report_soon
    deps.before_shutdown.insert(0, standbys.shut_down)
    deps.problems.add("standbys", standbys.troubles)
    routes = [
        (Route("POST", "/prepare"), standbys.prepare),
        (Route("GET", "/system"), standbys.system),
    ]
    cluster.routes.mount("standbys", Router(routes))
    standbys.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
