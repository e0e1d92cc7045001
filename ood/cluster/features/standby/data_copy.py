"""One member's copy of an app's data, whose role follows Patroni's leader key."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from typing import TypeVar

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import CancelledError, TimeoutError
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.cluster.etcd.messages import prefix_end
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.standby.decisions import Removal, publish_removal, release_commits
from ood.cluster.features.standby.gateway import EtcdGateway
from ood.cluster.features.standby.patroni import Patroni
from ood.cluster.features.standby.replica import ReplicaContext
from ood.cluster.features.standby.replicas import make_replicas
from ood.cluster.features.standby.requests import Delete
from ood.cluster.features.standby.requirements import RequirementError, find_gap
from ood.cluster.features.standby.watchdog import kill_app
from ood.cluster.features.standby_files import RECORD_FILE, CopyRecord, mark_current
from ood.cluster.membership.standing import MemberState
from ood.cluster.store.standbys import APPS, LAGS, PATRONI, REMOVALS, LagReport, StandbyRecords
from ood.common.atomic import replace_file, sync_directory
from ood.common.background import Background, with_timeout
from ood.common.clock import Condition
from ood.control.dependencies import with_app_values
from ood.errors import OodError
from ood.model.cluster.standbys import STANDBYS_DIRECTORY, Standby

T = TypeVar("T")

MARGIN_SECONDS = 3.0
"""A leader is killed this long before its lease can expire, to allow for a busy server."""
CHECK_SECONDS = 1.0
"""Interval between checks of the role, besides those after a change; also that of retries."""
PROMOTION_POLL_SECONDS = 0.05
LOG_LINES = 20
"""Lines of Patroni's log that usually show why it failed."""
DRAIN_SECONDS = 5.0
"""Time for requests and jobs to finish before a switch; new requests wait meanwhile."""
LEFT_BEHIND_SECONDS = 60.0
"""Time without progress after which a follower is copied anew, as when it lacks too much WAL."""
INSPECT_SECONDS = 15.0
"""Interval between checks of the requirements; two of them must fail for an alert."""
COMMITS_SECONDS = 2.0
"""Interval between checks that commits can finish without a standby; each runs psql."""


class Role(Enum):
    """The role that the replicas have been given."""

    NONE = auto()
    LEADER = auto()
    FOLLOWER = auto()


class DataCopy:
    """Runs the app here while this member holds the leader key, and otherwise follows the peer.

    :param is_commanded: whether a command is adding or removing the standby.
    :ivar error: why the last attempt to converge failed.
    :ivar gap: the requirement that wasn't met when this member last checked as the leader.
    :ivar is_removed: whether the standby is gone from this member.
    """

    log = Logger()

    def __init__(
        self,
        cluster: ClusterContext,
        deps: FeatureDependencies,
        records: StandbyRecords,
        record: CopyRecord,
        is_commanded: Callable[[], bool],
    ) -> None:
        self._cluster, self._deps, self._records = cluster, deps, records
        self._clock, self._databases, self._is_commanded = deps.clock, deps.databases, is_commanded
        self.standby = standby = record.standby
        self.app, self.me, self.peer = standby.app, record.me, standby.other(record.me)
        self._directory = deps.home.path / STANDBYS_DIRECTORY / standby.id
        self.patroni = Patroni(deps, standby, self.me)
        self._prefix = records.prefix(standby)
        self._gateway = EtcdGateway(
            records.values.client,
            deps.clock,
            standby,
            prefix=self._prefix,
            me=self.me,
            leadership=self,
        )
        self.error, self.is_removed = "", False
        self.gap: RequirementError | None = None
        self._role, self._is_due, self._is_drained = Role.NONE, False, False
        self._is_only_copy = is_commanded()  # then the app runs without the leader key
        self._is_serving = self._has_lease and self._is_placed  # workers outlive an upgrade
        self._position, self._progressed = 0, 0.0
        self._background, self._changes = Background(), Condition(deps.clock)
        context = ReplicaContext(
            cluster=cluster,
            deps=deps,
            app=self.app,
            id=standby.id,
            peer=self.peer,
            directory=self._directory,
            leads=lambda: self.leads,
            follows=lambda: not self._has_lease and records.leader(standby) == self.peer,
        )
        self.replicas = make_replicas(context)

    @property
    def _has_lease(self) -> bool:
        return self._clock.seconds() < self.patroni.deadline

    @property
    def _is_placed(self) -> bool:
        app = self._deps.store.document.apps.get(self.app)
        return app is None or app.machines == (self._cluster.members.me,)

    @property
    def leads(self) -> bool:
        return self._role is Role.LEADER and self._has_lease

    @property
    def may_run(self) -> bool:
        """Whether the app may have processes here at this instant."""
        return self._is_only_copy or (self._is_serving and self._has_lease and not self._is_drained)

    def wake(self) -> None:
        """Converge soon; the first call starts the work."""
        self._notify()
        if not len(self._background):
            self._background.run(f"running the standby of {self.app}", self._run())
            self._background.run(f"checking the standby of {self.app}", self._keep_inspecting())
            self._background.run(f"checking the commits of {self.app}", self._keep_committing())

    async def stop(self) -> None:
        """Stop converging."""
        await self._background.stop()

    async def leave(self) -> None:
        """End all work, but leave Patroni running."""
        await self.stop()
        await self.patroni.process.leave()
        await self._close()

    async def _close(self) -> None:
        for replica in self.replicas:
            await replica.close()
        await self._gateway.close()

    # -- for the gateway

    async def may_lead(self) -> bool:
        found = await self._read(APPS + self.app, Standby)
        if found is None or found.id != self.standby.id:
            return False
        report = await self._read(LAGS + found.id, LagReport)
        return self._records.may_lead(replace(self.standby, pinned=found.pinned), self.me, report)

    async def _read(self, key: str, kind: type[T]) -> T | None:
        """Read a shared value from etcd itself, which is never out of date."""
        found = (await self._cluster.shared.read(key)).get(key)
        return None if found is None else msgspec.json.decode(found, type=kind)  # noqa: TID251 - ood's own

    def extend(self, expires: float) -> None:
        if self._is_only_copy and self.app not in self._records.by_app:
            return  # the watchdog must spare the app when Patroni stops
        if is_new := not self._has_lease:
            self._step_down()
        self.patroni.deadline = expires - MARGIN_SECONDS
        if is_new:
            self._notify()

    def resign(self) -> None:
        self._step_down()
        if self.patroni.deadline:
            self.patroni.deadline = 0

    def _notify(self) -> None:
        self._is_due = True
        self._changes.notify()

    def _step_down(self) -> None:
        if self._is_serving and not self._is_only_copy:
            self._is_serving, self._role = False, Role.NONE
            self._deps.apps.reconverge()
            kill_app(self.standby.user)
            self.log.info("{app} no longer leads on this server", app=self.app)

    # -- for a switch

    async def flush(self) -> None:
        for replica in self.replicas:
            await replica.flush()

    async def drain(self) -> None:
        """Stop the app here until :meth:`undrain`, so that nothing writes after the last flush."""

        async def finish() -> None:
            await self._deps.apps.find(self.app).settled()

        self._is_drained = True
        self._deps.apps.reconverge()
        with suppress(TimeoutError, OodError):
            await with_timeout(finish(), DRAIN_SECONDS, self._clock)
        kill_app(self.standby.user)

    def undrain(self) -> None:
        self._is_drained = False
        self._deps.apps.reconverge()

    # -- requirements

    async def inspect(self) -> None:
        if self.leads and self._is_placed:
            with suppress(OodError, OSError):  # files are moving; the last result stays
                self.gap = await find_gap(self._cluster, self._deps, self.app, self.peer)
                self._notify()

    async def _keep_inspecting(self) -> None:
        while not self.is_removed:
            await deferLater(self._clock, INSPECT_SECONDS)
            await self.inspect()

    # -- converging

    async def _keep_committing(self) -> None:
        while not self.is_removed:
            await deferLater(self._clock, COMMITS_SECONDS)
            is_alone = self.leads and not self._records.synchronous(self.standby)
            if is_alone and await self.patroni.waits_in_vain():
                with suppress(OodError):  # the next check repeats it
                    await release_commits(self._records, self.standby, self.me)

    async def _run(self) -> None:
        while not self.is_removed:
            self._is_due, before = False, self.error
            try:
                await self._converge()
                self.error = ""
            except CancelledError:
                raise
            except Exception as error:  # failover must outlast any fault
                self.error = error.message if isinstance(error, OodError) else repr(error)
                if self.error != before:
                    self.log.warn("standby of {app}: {error}", app=self.app, error=self.error)
            await self._changes.until(lambda: self._is_due, self._clock.seconds() + CHECK_SECONDS)

    async def _converge(self) -> None:
        records, standing = self._records, self._cluster.standing
        if standing.state is MemberState.REMOVED:
            self._step_down()
            await self.patroni.process.end()
            return
        if not self._has_lease:
            self._step_down()
        if not records.known or not (self._has_lease or standing.state is MemberState.MEMBER):
            return
        if records.is_forgotten(self.standby):
            await self._await_removal()
            return
        self._save(records.by_app[self.app])
        if self.standby.pinned == self.me and not self._is_commanded():  # it failed, or ood did
            await publish_removal(records, self.standby, Removal(self.me))
            return
        self._take_notes()
        await self.patroni.set_up(records.values.key(PATRONI).decode())
        self._gateway.listen(self._deps.reactor)
        self.patroni.process.start()
        if self.standby.login is not None and not self.standby.pinned:
            self._databases.keep_copy(self.app, self.standby.login)
        if self._has_lease:
            await self._lead()
        elif records.leader(self.standby) == self.peer:
            await self._follow()

    def _take_notes(self) -> None:
        """Keep on disk what this member has to know if it takes over, even without a quorum."""
        deps, report = self._deps, self._records.lags.get(self.standby.id)
        if self.leads or self._records.describe(self.standby).in_sync:
            mark_current(deps.home.path, self.standby)
        if report and report.machine == self.peer and self._role is not Role.LEADER:
            self.gap = RequirementError(self.app, report.gap) if report.gap else None
            deps.interruptions.adopt(self.app, report.deployment)
            if report.off_site:
                deps.backups.inherit(self.app, report.off_site)
        elif report and report.gap and self.gap is None and self._role is Role.NONE:
            # Its own report, from before a restart of ood, holds until the next inspection.
            self.gap = RequirementError(self.app, report.gap, omits_data=bool(report.omitted))

    def _save(self, standby: Standby) -> None:
        path = self._directory / RECORD_FILE
        if standby != self.standby or not path.exists():
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(path, msgspec.json.encode(CopyRecord(self.me, standby)))
            sync_directory(self._directory.parent)
            self.standby = standby

    async def _lead(self) -> None:
        if self._role is not Role.LEADER:
            self._role = Role.NONE
            await self._cluster.catch_up()
            for replica in self.replicas:
                await replica.lead()
            while self._has_lease and not await self.patroni.is_primary():
                await deferLater(self._clock, PROMOTION_POLL_SECONDS)
            if not self._has_lease:
                return
            await self._announce()
            self._role, self._is_serving, self._is_only_copy = Role.LEADER, True, False
            self._deps.apps.reconverge()
            self.log.info("{app} leads on this server", app=self.app)
        await self._place()
        term = self._records.patroni_key(self.standby, "leader").mod_revision
        report = LagReport(
            term,
            next(filter(None, (replica.lag() for replica in self.replicas)), ""),
            machine=self.me,
            gap=self.gap.reason if self.gap else "",
            deployment=self._deps.interruptions.unfinished(self.app),
            off_site=self._deps.backups.off_site(self.app),
            omitted=self._omitted(),
        )
        if self.leads and report != self._records.lags.get(self.standby.id):
            await self._cluster.shared.put({LAGS + self.standby.id: msgspec.json.encode(report)})

    def _omitted(self) -> str:
        for login in self._databases.stored(self.app):
            if not login.external and login.engine not in self.standby.engines:
                return f"its {login.engine} database is newer than the standby, and isn't copied"
        return self.gap.reason if self.gap and self.gap.omits_data else ""

    async def _announce(self) -> None:
        assert self._databases.others is not None
        for login in self._databases.stored(self.app):
            await self._databases.others.announce(self.app, login.engine)

    async def _place(self) -> None:
        """Make this member the app's, which also brings its jobs, backups and commands here."""
        await self._announce()
        if not self._is_placed:
            machines = (self._cluster.members.me,)
            await self._deps.store.update(
                lambda document: with_app_values(document, self.app, machines=machines)
            )
            self._deps.backups.save_soon(self.app)

    async def _follow(self) -> None:
        """Follow the peer, and start over if PostgreSQL can't catch up with it."""
        records, now = self._records, self._clock.seconds()
        state = records.patroni_key(self.standby, f"members/{self.me}").value
        is_new = self._role is not Role.FOLLOWER
        if is_new:
            for replica in self.replicas:
                await replica.follow()
            self._role = Role.FOLLOWER
        if (
            is_new
            or records.synchronous(self.standby) == self.me
            or _position(state) > self._position
        ):
            self._position, self._progressed = _position(state), now
        elif now - self._progressed > LEFT_BEHIND_SECONDS:
            self._progressed = now
            if self._cluster.shared.quorum and await self.patroni.is_left_behind():
                self.log.warn("copying the database of {app} anew", app=self.app)
                await self.patroni.discard_data()

    # -- the end

    async def _await_removal(self) -> None:
        """Keep Patroni stopped until it is decided which copy stays; then carry that out."""
        removal = await self._read(REMOVALS + self.standby.id, Removal)
        if removal is None and self._is_superseded():
            removal = Removal(keeper="", forced=True)
        is_kept = removal is not None and removal.keeper == self.me
        self._is_only_copy = is_kept and self.may_run
        self.resign()
        await self.patroni.process.end()
        if removal is None:
            return
        if self.standby.login is None:  # adding has failed, and the log is about to be deleted
            for line in self.patroni.process.last_lines(LOG_LINES):
                self.log.info("Patroni of {app}: {line}", app=self.app, line=line)
        if is_kept and not self._is_only_copy:
            for replica in self.replicas:
                await replica.lead()
        await self._close()
        for replica in self.replicas:
            if removal.forced and not is_kept:
                await replica.keep_unsynced()
            await replica.dissolve(keep=is_kept or removal.forced)
        await self._release_databases(removal)
        if is_kept:
            await self._place()
        else:
            self._deps.interruptions.forget(self.app)
        keys = Delete(self._prefix, prefix_end(self._prefix))
        await self._records.values.client.forward("/v3/kv/deleterange", keys, idempotent=True)
        await deferToThread(shutil.rmtree, self._directory, ignore_errors=True)
        self.is_removed = True
        self._deps.apps.reconverge()
        self._deps.database_mover.converge(self._deps.store.document)

    def _is_superseded(self) -> bool:
        """Whether this server has joined a cluster in which the app has a database of its own."""
        shared = self._records.by_app.get(self.app)
        return (shared is None or shared.id != self.standby.id) and any(
            remote.login.engine == "postgres" and remote.login.instance != self.standby.instance
            for remote in self._databases.remote(self.app)
        )

    async def _release_databases(self, removal: Removal) -> None:
        databases, instance = self._databases, self.standby.instance
        if removal.keeper != self.me:
            for login in databases.stored(self.app):
                if login.external:
                    continue
                if removal.forced and (login.instance != instance or self.patroni.has_data()):
                    name = databases.set_aside(self.app, login.engine)
                    self.log.warn("a database of {app} is kept as {name}", app=self.app, name=name)
                else:
                    databases.abandon(self.app, login)
        stored = (login for name in databases.names() for login in databases.stored(name))
        if kept := [login for login in stored if login.instance == instance]:
            await self.patroni.detach()
            databases.engine_of(kept[0]).start(kept)
        else:
            await databases.registry.remove_instance("postgres", instance)
        await databases.clean_up()


class _MemberKey(msgspec.Struct):
    xlog_location: int = 0


def _position(member_key: bytes) -> int:
    """Return how much WAL a member has, according to Patroni; 0 if that is unknown."""
    with suppress(msgspec.MsgspecError):
        return msgspec.json.decode(member_key, type=_MemberKey).xlog_location  # noqa: TID251 - the gateway bounds it
    return 0
