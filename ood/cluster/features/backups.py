"""Makes all members back up to one repository.

``backups/repository`` names it, with its key and credentials. ``backups/members/ID`` has the
repository and key of the member with that ID in its backups, and outlives the member. Each member
keeps its own ``backupTo``, which it changes only once it has opened the new repository.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping
from contextlib import suppress
from shlex import quote

import msgspec
from twisted.internet.defer import Deferred, DeferredLock, gatherResults
from twisted.logger import Logger

from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.backups.core.restic_snapshots import ResticSnapshot
from ood.cluster.features.accounts.replica import JOINED_FILE
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import BackgroundService, with_plain_cancellation
from ood.common.clock import Condition
from ood.common.paths import CLUSTER_DIRECTORY, default_backup_location
from ood.common.recordfile import RecordFile
from ood.errors import OodError, Remedy
from ood.model.cluster.members import runs_on
from ood.model.data.backups import OFF, is_remote_repository
from ood.model.monitoring.problems import Trouble, with_full_stop

TOPIC = "backups"
KEYS, CHOICE, MEMBERS = "backups/", "backups/repository", "backups/members/"
RETRY_SECONDS = 900.0
"""Pause after a failed login, long enough not to get banned by fail2ban's defaults."""
OPEN_SECONDS = 45.0
"""Time that a command waits for another member to open the repository."""
SETTLE_SECONDS = 60.0
"""Time in which the members usually agree on a new repository."""


class MemberRepository(msgspec.Struct, frozen=True, kw_only=True):
    """A member's repository and its recovery key; both are empty for the default one."""

    member: str
    place: str
    key: str


class RepositoryChoice(MemberRepository, frozen=True, kw_only=True):
    """The cluster's repository, and the member that has chosen it.

    :ivar id: random, so that each member follows a choice once.
    :ivar overrides: the members that give up a repository of their own for it.
    """

    id: str
    credentials: dict[str, str]
    overrides: tuple[str, ...]


class _Followed(msgspec.Struct, frozen=True):
    """The ID of the last choice that this member has followed or overruled."""

    id: str = ""


def _is_off_site(place: str) -> bool:
    return place not in {"", OFF} and is_remote_repository(place)


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Share the backup repository between the members."""
    shared = SharedRepository(cluster, deps)
    deps.backups.peers = shared
    cluster.routes.mount(TOPIC, Router([(Route("POST", "/follow"), shared.follow_now)]))
    deps.problems.add("the backup repository", shared.troubles)
    shared.setServiceParent(deps.service)  # type: ignore[no-untyped-call]


class SharedRepository(BackgroundService):
    """The :class:`~ood.backups.peers.BackupPeers` of a cluster member."""

    log = Logger()

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._shared, self._members = cluster.shared, cluster.members
        self._store, self._clock, self._local = deps.store, deps.clock, deps.backups.sharing
        directory = deps.home.path / CLUSTER_DIRECTORY
        self._default = str(default_backup_location(deps.home.path))
        self._has_joined = (directory / JOINED_FILE).exists()
        self._followed = RecordFile(directory / "backups.json", _Followed)
        self._choice: RepositoryChoice | None = None
        self._known: dict[str, MemberRepository] = {}
        self._error: str | None = None
        self._lock = DeferredLock()
        self._changes = Condition(deps.clock)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._shared.watch(KEYS, self._changed),
            self._shared.subscribe(self._changes.notify),
            self._store.subscribe(lambda _: self._changes.notify()),
        )
        self._background.run("sharing the backup repository", self._keep_up())

    @property
    def _setting(self) -> str:
        return self._store.document.settings.backup_to or ""

    def _own(self) -> MemberRepository:
        place = "" if self._setting in {OFF, self._default} else self._setting
        key = place and self._local.repositories.key(place)
        return MemberRepository(member=self._members.me, place=place, key=key)

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for name, value in values.items():
            found: MemberRepository
            if value and name == CHOICE:
                found = self._choice = msgspec.msgpack.decode(value, type=RepositoryChoice)
            elif value and name.startswith(MEMBERS):
                found = msgspec.msgpack.decode(value, type=MemberRepository)
                self._known[name.removeprefix(MEMBERS)] = found
            else:
                continue
            if found.key and _is_off_site(found.place):
                with suppress(OodError):  # the cluster still has it at the next start
                    self._local.repositories.remember_key(found.place, found.key)
        self._changes.notify()

    async def _keep_up(self) -> None:
        def inputs() -> object:
            return self._shared.quorum, self._setting, self._choice

        while self.running:
            seen = inputs()
            try:
                if self._shared.quorum:
                    await self._converge()
            except OodError as error:
                self.log.warn("can't share the backup repository: {error}", error=error.message)
            if self.running:
                deadline = self._clock.seconds() + RETRY_SECONDS
                await self._changes.until(lambda: inputs() != seen, deadline)  # noqa: B023

    async def _converge(self) -> None:
        async with self._lock:
            values = await self._shared.read(KEYS)
            self._changed(values)
            own, origin = self._own(), self._local.repositories.machine.origin.id
            if self._known.get(origin) != own:
                await self._shared.put({MEMBERS + origin: msgspec.msgpack.encode(own)})
            choice = self._choice
            is_better = not choice or _is_off_site(own.place) > _is_off_site(choice.place)
            # Whoever can read a joining server's repository isn't given the cluster's data unasked.
            if own.key and is_better and not self._has_joined:
                offer = await self._offer(own, is_requested=False)
                await self._shared.swap(CHOICE, values.get(CHOICE), msgspec.msgpack.encode(offer))
            self._error = await self._follow(choice) if choice else ""

    async def _offer(self, own: MemberRepository, *, is_requested: bool) -> RepositoryChoice:
        """Make a choice of this member's repository. An SSH key may open other servers too."""
        offer = RepositoryChoice(
            **msgspec.structs.asdict(own),
            id=secrets.token_hex(8),
            credentials=await self._local.credentials(own.place, with_ssh_key=is_requested),
            overrides=tuple(self._members.machines) if is_requested else (),
        )
        self._followed.change(id=offer.id)
        return offer

    async def _follow(self, choice: RepositoryChoice) -> str:
        """Adopt the cluster's repository, unless this member keeps its own; return any error."""
        me, setting = self._members.machines.get(self._members.me), self._setting
        if me is None or me.witness or (setting and self._followed.record.id == choice.id):
            return ""
        gives_way = me.name in choice.overrides and _is_off_site(choice.place)
        try:
            await self._local.store_credentials(choice.place, choice.credentials)
            if gives_way or not setting:
                await self._local.adopt(choice.place, choice.key)
        except OodError as error:
            # A directory is shared only with the members that have mounted it.
            return error.message if _is_off_site(choice.place) else ""
        self._followed.change(id=choice.id)
        return ""

    async def follow_now(self, _request: WebRequest) -> object:
        await self._converge()
        return {"error": self._error}

    async def share(self, repository: str) -> Mapping[str, str]:
        machines, is_off_site = self._members.machines, _is_off_site(repository)
        names = sorted(n for n in machines if n != self._members.me and not machines[n].witness)
        async with self._lock:
            own, choice, self._error = self._own(), self._choice, ""
            if not own.key or (choice and _is_off_site(choice.place) and not is_off_site):
                self._followed.change(id=choice.id if choice else "")
                return {}
            try:
                offer = await self._offer(own, is_requested=True)
                await self._shared.put({CHOICE: msgspec.msgpack.encode(offer)})
            except OodError as error:
                self._followed.change(id=choice.id if choice else "")
                return dict.fromkeys(names if is_off_site else (), error.message)
        if not is_off_site:
            return {}
        asked = [Deferred.fromCoroutine(self._ask_to_follow(name)) for name in names]
        errors = await with_plain_cancellation(gatherResults(asked, consumeErrors=True))
        return {name: error for name, error in zip(names, errors, strict=True) if error}

    async def _ask_to_follow(self, name: str) -> str:
        if name not in self._members.answering:
            return "it doesn't respond"
        try:
            path = f"/cluster/{TOPIC}/follow"
            return str((await self._members.ask(name, "POST", path, seconds=OPEN_SECONDS))["error"])
        except OodError as error:
            return error.message

    def is_interchangeable(self, snapshot: ResticSnapshot) -> bool:
        machines, app = self._members.machines, self._store.document.apps.get(snapshot.app)
        if app and sum(runs_on(app, machine) for machine in machines.values()) > 1:
            return False  # each member has other files
        if known := self._known.get(snapshot.origin.id):
            return known.member == snapshot.member or known.member in machines
        # Backups by earlier versions of ood have no ID.
        return snapshot.member in machines.keys() - {it.member for it in self._known.values()}

    def troubles(self) -> list[Trouble] | None:
        return None if self._error is None else list(self._troubles())

    def _troubles(self) -> Iterator[Trouble]:
        me, setting, choice = self._members.me, self._setting, self._choice
        shared = choice.place if choice and _is_off_site(choice.place) else ""
        if setting in {OFF, shared or None}:
            return
        if choice and self._error:
            cause = with_full_stop(f"{me} can't back up to {shared}: {self._error}")
            cause += f" On {choice.member}, the next command copies its credentials to all members."
        elif _is_off_site(setting) or (setting and shared):
            cause = (
                f"{me} backs up to {setting}, which is not the cluster's repository, so other "
                "members neither back up there nor find its backups."
            )
        else:
            return
        yield Trouble(
            kind="setting",
            subject=f"the backup repository of {me}",
            cause=cause,
            remedies=(Remedy("", f"sudo ood backup --to {quote(shared or setting)}"),),
            after_seconds=SETTLE_SECONDS,
        )
