"""Reports unsynced data, and carries out ``ood cluster merge``."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from shlex import quote

from twisted.internet.threads import deferToThread

from ood.api.responses import WebRequest
from ood.api.router import Handler, Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.moves.transfer import receive_directory, send_directory
from ood.cluster.features.unsynced.keeping import UNSYNCED, list_batches, unsynced_directory
from ood.cluster.features.unsynced.merging import CONFLICTS, merge_batch
from ood.cluster.membership.client import WORK_SECONDS_MAX
from ood.common.background import wait_shielded
from ood.errors import ConflictError, NotFoundError, Remedy
from ood.model.cluster.recovery import MergedFiles
from ood.model.monitoring.problems import Trouble

INCOMING = ".incoming"


class UnsyncedFiles:
    """Brings the members' unsynced files to the member that runs their app."""

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        self._members, self._deps, self._apps = cluster.members, deps, deps.home.apps
        routes: list[tuple[Route, Handler]] = [
            (Route("GET", "/{app}"), self._list),
            (Route("GET", "/{app}/{batch}"), self._send),
            (Route("DELETE", "/{app}/{batch}"), self._delete),
        ]
        cluster.routes.mount(UNSYNCED, Router(routes))

    def problems(self) -> Iterator[Trouble]:
        for app in self._deps.store.document.apps:
            if (self._apps / app / UNSYNCED).exists():
                yield from self._problems(app, self._apps / app / UNSYNCED)

    def _problems(self, app: str, directory: Path) -> Iterator[Trouble]:
        def finding(code: str, cause: str, remedy: Remedy) -> Trouble:
            me = self._members.me
            return Trouble(
                kind="cluster",
                code=code,
                subject=me,
                topic=f"{code} {app}",
                cause=f"{me}: {cause}.",
                remedies=(remedy,),
            )

        if list_batches(directory.parent):
            yield finding(
                "unsynced_files",
                f"{app} may lack files that it wrote here before another server took over; "
                f"they are in {directory}",
                Remedy("to add them to the app", f"sudo ood cluster merge {quote(app)}"),
            )
        if (directory / CONFLICTS).exists():
            yield finding(
                "conflicting_files",
                f"unsynced files of {app} conflict with those that it has now",
                Remedy(f"have the developer review {directory / CONFLICTS}, then delete it"),
            )
        if dumps := ", ".join(map(str, sorted(directory.glob("*.rdb")))):
            yield finding(
                "unsynced_keys",
                f"{app} has Redis keys here that its leader lacked",
                Remedy(f"have the developer review {dumps}, then delete that"),
            )

    # -- on the app's member

    async def merge(self, app: str) -> MergedFiles:
        """Merge the batches of all members that respond."""
        async with self._deps.controller.locks.locked(app):
            if self._deps.store.document.app(app).release is None:
                raise ConflictError(f"{app} has no release to add files to")
            try:
                done = [await self._merge(app, batch) for batch in list_batches(self._apps / app)]
                for member in sorted(self._members.answering - {self._members.me}):
                    done += await self._merge_from(member, app)
            except OSError as error:
                raise ConflictError(f"can't add the files of {app}: {error.strerror}") from None
        return MergedFiles(
            added=sum(result.added for result in done),
            conflicts=sum(result.conflicts for result in done),
            missed=tuple(sorted(self._members.machines.keys() - self._members.answering)),
        )

    async def _merge(self, app: str, batch: Path) -> MergedFiles:
        settings = self._deps.store.document.app(app)
        result: MergedFiles = await wait_shielded(
            deferToThread(merge_batch, self._apps / app, settings, batch)
        )
        return result

    async def _merge_from(self, member: str, app: str) -> list[MergedFiles]:
        members, path, done = self._members, f"/cluster/{UNSYNCED}/{app}", []
        for batch in await members.ask(member, "GET", path):
            incoming = unsynced_directory(self._apps / app) / INCOMING
            await deferToThread(shutil.rmtree, incoming, ignore_errors=True)
            try:
                fetch = partial(members.receive, member, f"{path}/{batch}")
                await receive_directory(self._deps.reactor, incoming, fetch)
                done.append(await self._merge(app, incoming))
            finally:
                await deferToThread(shutil.rmtree, incoming, ignore_errors=True)
            await members.ask(member, "DELETE", f"{path}/{batch}", seconds=WORK_SECONDS_MAX)
        return done

    # -- on the others

    def _batches(self, app: str) -> dict[str, Path]:
        self._deps.store.document.app(app)
        return {path.name: path for path in list_batches(self._apps / app)}

    def _find(self, app: str, batch: str) -> Path:
        if (path := self._batches(app).get(batch)) is None:
            raise NotFoundError(f"{self._members.me} no longer has {batch} of {app}")
        return path

    async def _list(self, _request: WebRequest, app: str) -> object:
        return [*self._batches(app)]

    async def _send(self, request: WebRequest, app: str, batch: str) -> None:
        selection = (f"--directory={self._find(app, batch)}", ".")
        await send_directory(self._deps.reactor, request, selection)

    async def _delete(self, _request: WebRequest, app: str, batch: str) -> object:
        await deferToThread(shutil.rmtree, self._find(app, batch))
        return {}


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    files = UnsyncedFiles(cluster, deps)
    deps.problems.add("the unsynced files", files.problems)
    deps.api.cluster_handlers.merge = files.merge
