"""Distributes releases: each is created on one machine, and fetched by those that run the app.

The shared value ``releases/APP/NAME`` describes a release's archive, so it doesn't matter from
which machine it is fetched. Machines that don't run the app keep the archive, so that they can take
over if those that run it fail.
"""

from __future__ import annotations

import os
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import structs
from twisted.internet.defer import CancelledError, Deferred, DeferredLock, FirstError, gatherResults
from twisted.internet.threads import deferToThread
from twisted.protocols.basic import FileSender

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Handler, Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.membership.client import WORK_SECONDS_MAX
from ood.cluster.membership.members import cancel_if_gone
from ood.common.atomic import unreserved_bytes
from ood.common.background import BackgroundService
from ood.common.clock import PeriodicCall
from ood.deploy.core.releases import newest_first, releases_to_prune
from ood.deploy.releases.archives import ReleaseArchives
from ood.deploy.releases.files import PARTIAL
from ood.deploy.releases.steps import Progress
from ood.deploy.releases.tarball import ArchiveInfo, platform, sha256_of
from ood.errors import NotFoundError, OodError, ReleaseError, UnavailableError
from ood.model.cluster.members import Machine, runs_on
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.model.values.node_versions import SYSTEM, NodeChoice
from ood.persistent_files.records import persistent_paths_in_release
from ood.persistent_files.release_tree import created_paths
from ood.persistent_files.service import rescue_written_files

KEYS = "releases/"
TOPIC = "releases"
PIECE_BYTES = 1 << 18
"""Chunk size for sending an archive."""
SPARES_SECONDS = 60.0
"""Interval between attempts to fetch the archives of apps that run on other machines."""
EXCLUDED_MAX = 2000
"""Written paths to leave out of an archive; they have to fit on a command line."""
WRITTEN_BYTES = 1 << 20
"""Size of each write to disk, which runs in a thread."""


class SharedRelease(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The cluster's record of a release whose archive other machines can fetch.

    :ivar node: the Node versions that the release can run on; empty if it needs no Node.
    """

    release: Release
    archive: ArchiveInfo
    node: str = ""

    def obstacle(self) -> str:
        """Return why the release can't run on this machine; empty if it can."""
        if self.archive.platform in {"", platform()}:
            return ""
        made_for, name = self.archive.platform, self.release.name
        return f"release {name} has binaries for {made_for}, but this server is {platform()}"


class SharedReleases(BackgroundService):
    """Publishes this machine's releases to the cluster, and fetches those built elsewhere.

    :param running: returns the active release of an app on this machine.
    :param changed: called when the cluster's releases have changed.
    :param removed: called when a release was removed from this machine.
    :ivar ready: whether the cluster's releases are known.
    """

    def __init__(
        self,
        cluster: ClusterContext,
        deps: FeatureDependencies,
        *,
        running: Callable[[str], str | None],
        changed: Callable[[], None],
        removed: Callable[[], Awaitable[None]],
    ) -> None:
        super().__init__()
        self._members = cluster.members
        self._shared = cluster.shared
        self._store = deps.store
        self._nodes = deps.nodes
        self._running = running
        self._commanded = deps.controller.deps.commands.releases
        self._on_change = changed
        self._removed = removed
        self._archives = ReleaseArchives(
            deps.reactor, deps.clock, deps.home.apps, rescue_written_files, deferToThread
        )
        self._archives.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
        self._files = self._archives.files
        self._random = random.Random()  # noqa: S311 - spreads the load
        self._known: dict[str, dict[str, SharedRelease]] = {}
        self._nodes_here: dict[tuple[str, str], NodeChoice | None] = {}
        self.ready = False
        self._downloads: defaultdict[str, DeferredLock] = defaultdict(DeferredLock)
        self._spares = PeriodicCall(deps.clock, SPARES_SECONDS, self._keep_spares_soon)
        self._is_keeping = False
        routes: list[tuple[Route, Handler]] = [
            (Route("GET", "/{app}/{release}/{start}"), self.send),
            (Route("PUT", "/{app}/{release}"), self._keep_for_other),
        ]
        cluster.routes.mount(TOPIC, Router(routes))

    def startService(self) -> None:
        """Follow the cluster's releases."""
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._shared.watch(KEYS, self._changed),
            self._store.subscribe(lambda _: self._keep_spares_soon()),
            self._spares.stop,
        )
        self._spares.start()

    # -- current state

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        gone = []
        for key, value in values.items():
            name, _, release = key.removeprefix(KEYS).rpartition("/")
            if value is not None:
                found = msgspec.json.decode(value, type=SharedRelease)  # noqa: TID251 - ood's own
                self._known.setdefault(name, {})[release] = found
            elif self._known.get(name, {}).pop(release, None) is not None:
                gone.append((name, release))
        if not self.ready:  # some may have been removed while this machine was away
            self.ready, gone = True, [*self._pruned_elsewhere()]
        for name, release in gone:
            self._background.run(f"removing release {release}", self._discard(name, release))
        self._on_change()
        self._keep_spares_soon()

    def _pruned_elsewhere(self) -> Iterable[tuple[str, str]]:
        """Yield releases on this machine that were pruned on the others."""
        for name, app in self._store.document.apps.items():
            known = self._known.get(name, {})
            here = {*newest_first(self._files.entries(name))}
            for release in releases_to_prune(here | known.keys(), app.release):
                if release in here and release not in known:
                    yield name, release

    async def _discard(self, name: str, release: str) -> None:
        app = self._store.document.apps.get(name)
        if release not in {app and app.release, self._running(name), *self._commanded(name)}:
            await self._archives.remove(name, release)
            await self._removed()

    def has(self, name: str, release: str) -> bool:
        """Whether a release is complete on this machine."""
        return self._files.read(name, release) is not None

    def is_unpublished(self, name: str, release: str) -> bool:
        """Whether only this machine has a release."""
        known = self._known.get(name, {})
        return self.ready and release not in known and self.has(name, release)

    def obstacle(self, name: str, release: str) -> str:
        """Return why a release can't run on this machine; empty if it can."""
        found = self._known.get(name, {}).get(release)
        return "" if found is None else found.obstacle()

    def node_of(self, name: str, release: str) -> NodeChoice | None:
        """Return the Node for a release on this machine; None means the machine's own."""
        key = (name, release)
        if key not in self._nodes_here:
            found = self._files.read(name, release)
            self._nodes_here[key] = None if found is None else found.node
        return self._nodes_here[key]

    # -- for the release store

    def listed(self, name: str) -> Iterable[Release]:
        """Return the releases of an app that some machine has."""
        return [one.release for one in self._known.get(name, {}).values()]

    async def publish(self, name: str, app: App, release: Release, on_step: Progress) -> None:
        """Publish a complete release of this machine."""
        if not self.others(app):
            return
        on_step("copying the release to the other servers", "")
        own = await deferToThread(
            persistent_paths_in_release, self._files.apps / name, release.name
        )
        present = self._store.document.apps.get(name)
        if present is not None and present.is_program and present.release == release.name:
            with suppress(OSError):  # it has run already, and is published late
                created = await deferToThread(created_paths, self._files.apps / name, present)
                own += [path for path in created if path.rstrip("/") not in own][:EXCLUDED_MAX]
        archive = await self._archives.pack(name, release.name, without=own)
        node = await self._node_for(name, app, release)
        shared = SharedRelease(release=release, archive=archive, node=node)
        await self._shared.put({f"{KEYS}{name}/{release.name}": msgspec.json.encode(shared)})
        self._known.setdefault(name, {})[release.name] = shared
        spares = [machine for machine in self.others(app) if machine in self._members.answering]
        work = [Deferred.fromCoroutine(self._have_kept(other, name, shared)) for other in spares]
        try:
            await gatherResults(work, consumeErrors=True)
        except FirstError as error:  # a cancellation
            error.subFailure.raiseException()

    def others(self, app: App) -> list[str]:
        """Return the other machines that run an app, or could take it over."""
        machines = self._members.machines.items()
        servers = (name for name, other in machines if not other.witness or runs_on(app, other))
        return [name for name in servers if name != self._members.me]

    async def _have_kept(self, machine: str, name: str, shared: SharedRelease) -> None:
        path = f"/cluster/{TOPIC}/{name}/{shared.release.name}"
        work = self._members.ask(machine, "PUT", path, shared, seconds=WORK_SECONDS_MAX)
        with suppress(OodError):  # it catches up, and reports a failure if it has to run the app
            await cancel_if_gone(self._members, machine, work)

    async def offer(self, name: str, app: App, release: str) -> None:
        """Publish a release that was created before other machines joined."""
        record = self._files.read(name, release)
        if record is not None and self.is_unpublished(name, release):
            await self.publish(name, app, record, lambda _step, _line: None)

    async def _node_for(self, name: str, app: App, release: Release) -> str:
        """Return the versions of Node for which a release's native modules were built."""
        directory = self._files.directory(name, release.name) / (app.directory or "")
        if not (directory / "package.json").exists():
            return ""
        if release.node is not None and release.node.version != SYSTEM:
            return release.node.version
        version = await self._nodes.machine()
        return "" if version is None else str(version[0])

    async def withdraw(self, name: str, release: str | None) -> None:
        """Remove a release, or all of an app, from the other machines."""
        known = self._known.get(name, {})
        gone = {
            one: known[one] for one in ([*known] if release is None else [release]) if one in known
        }
        if not gone:
            return
        for one in gone:
            del known[one]  # the caller removes the files on this machine
        try:
            await self._shared.put({f"{KEYS}{name}/{one}": None for one in gone})
        except UnavailableError:
            known.update(gone)
            raise

    def owner(self, name: str) -> str:
        """Return the user who owns an app's data on this machine; empty if it has none."""
        return self._files.owner(name)

    # -- fetching

    async def fetch(self, name: str, app: App, release: str) -> None:
        """Fetch a complete release, with its Node.

        :raises OodError: it isn't available.
        """
        shared = self._known.get(name, {}).get(release)
        if shared is None:
            raise ReleaseError(f"no server has release {release} of {name}", "deploy it again")
        if problem := shared.obstacle():
            raise ReleaseError(problem, "deploy it from a server of the same platform")
        await self._keep(name, shared)
        node = await self._node_here(app, shared)
        await self._archives.unpack(name, app, structs.replace(shared.release, node=node))
        self._nodes_here[name, release] = node

    async def _keep(self, name: str, shared: SharedRelease) -> None:
        """Fetch a release's archive, unless this machine has it."""
        path = self._files.archive(name, shared.release.name)
        async with self._downloads[name]:
            try:
                self._files.make_parents(name)
                if not await self._is_complete(path, shared.archive):
                    await self._download(name, shared, path)
            except OSError as error:
                reason = f"can't write {error.filename or path}: {error.strerror}"
                raise ReleaseError(reason, "is the disk full?") from None

    async def _keep_spare(self, name: str, shared: SharedRelease) -> None:
        """Fetch an archive in case it is needed, unless that takes the space that apps need."""
        has_room = unreserved_bytes(os.statvfs(self._files.apps.parent)) > shared.archive.size
        if has_room and not shared.obstacle():
            await self._keep(name, shared)

    async def _keep_for_other(self, request: WebRequest, app: str, release: str) -> object:
        shared = msgspec.convert(json_body(request), SharedRelease)
        if release != shared.release.name:
            raise NotFoundError(f"there is no release {release} of {app}")
        await self._background.start(self._keep_spare(app, shared))
        return {}

    def _keep_spares_soon(self) -> None:
        me = self._members.machines.get(self._members.me)
        if me is not None and not me.witness and not self._is_keeping:
            self._is_keeping = True
            self._background.run("fetching the releases of other servers", self._keep_spares(me))

    async def _keep_spares(self, me: Machine) -> None:
        """Catch up on the archives that were published while this machine was away."""
        try:
            for name, app in self._store.document.apps.items():
                shared = self._known.get(name, {}).get(app.release or "")
                if shared is None or runs_on(app, me):
                    continue
                if not self._files.archive(name, shared.release.name).exists():
                    with suppress(OodError):  # the timer tries again
                        await self._keep_spare(name, shared)
        finally:
            self._is_keeping = False

    async def _is_complete(self, path: Path, archive: ArchiveInfo) -> bool:
        """Whether ``path`` contains the complete archive."""
        if not path.exists() or path.stat().st_size != archive.size:
            return False
        found: str = await deferToThread(sha256_of, path)
        return found == archive.sha256

    async def _download(self, name: str, shared: SharedRelease, path: Path) -> None:
        """Fetch an archive, resuming from another machine after a failure."""
        unfinished, release = path.with_name(path.name + PARTIAL), shared.release.name
        machines = sorted(self._members.answering - {self._members.me})
        self._random.shuffle(machines)
        reasons = []
        for machine in machines:
            try:
                await self._append(machine, name, release, unfinished)
            except (UnavailableError, NotFoundError) as error:
                reasons.append(f"{machine}: {error.message}")
                continue  # the next machine resumes at this offset
            if await self._is_complete(unfinished, shared.archive):
                unfinished.rename(path)
                return
            unfinished.unlink()
            reasons.append(f"{machine}: its copy is damaged")
        why = "; ".join(reasons) or "no other server responds"
        raise UnavailableError(f"release {release} of {name} can't be copied: {why}")

    async def _append(self, machine: str, name: str, release: str, unfinished: Path) -> None:
        """Append the missing part to an archive."""
        with unfinished.open("ab") as file:
            os.fchmod(file.fileno(), 0o600)
            path = f"/cluster/{TOPIC}/{name}/{release}/{file.tell()}"
            waiting = bytearray()

            def take(data: bytes) -> Deferred[None] | None:
                waiting.extend(data)
                return write() if len(waiting) >= WRITTEN_BYTES else None

            def write() -> Deferred[None]:
                piece = bytes(waiting)
                waiting.clear()
                return deferToThread(file.write, piece).addCallback(lambda _: None)

            try:
                await self._members.receive(machine, path, take)
            finally:
                await write()
            await deferToThread(os.fsync, file.fileno())

    async def _node_here(self, app: App, shared: SharedRelease) -> NodeChoice | None:
        """Provide the Node for a release on this machine."""
        if not shared.node or not app.is_program:
            return None
        choice = await self._nodes.choose(structs.replace(app, node=shared.node, node_args=()))
        return None if choice is None or choice.version == SYSTEM else choice

    # -- for the other machines

    async def send(self, request: WebRequest, app: str, release: str, start: str) -> None:
        """Send a release's archive, starting at an offset."""
        path = self._files.archive(app, release)
        if release not in self._known.get(app, {}) or not start.isdecimal() or not path.exists():
            raise NotFoundError(f"release {release} of {app} is not here")
        with path.open("rb") as file:
            file.seek(int(start))
            left = max(path.stat().st_size - int(start), 0)
            request.setHeader("Content-Type", "application/octet-stream")
            request.setHeader("Content-Length", str(left))
            sender = FileSender()
            sender.CHUNK_SIZE = PIECE_BYTES
            try:
                await sender.beginFileTransfer(file, request)  # type: ignore[no-untyped-call]
            except Exception:
                # The other machine has disconnected, or wants no more.
                raise CancelledError from None
        request.finish()
