"""Keeps an exact copy of an app's data directory and current release on its standby."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TypeVar

import msgspec
from msgspec.structs import replace
from twisted.internet.threads import deferToThread

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route
from ood.cluster.features.standby.replica import ReplicaContext
from ood.cluster.features.standby.replicas import rsync
from ood.cluster.features.standby.replicas.link import ReplicaLink
from ood.cluster.features.standby.replicas.mirror import (
    SPARE,
    Layout,
    Mirror,
    MirrorState,
    Records,
    file_time_ns,
)
from ood.cluster.features.unsynced.keeping import DATA
from ood.common.background import run_shielded, wait_shielded
from ood.databases.clients import DatabaseError
from ood.errors import ConflictError, NotFoundError, UnavailableError
from ood.model.document import App
from ood.system.accounts import find_account, owner_of

T = TypeVar("T")


class _Copied(msgspec.Struct, frozen=True):
    """The standby's request for the records that go with the trees that it has copied."""

    layout: Layout
    digests: dict[str, str]


async def _in_thread(work: Callable[..., T], *arguments: object) -> T:
    """Run work on the files, which a change of roles must wait for."""
    result: T = await wait_shielded(deferToThread(work, *arguments))
    return result


class FileReplica:
    """The :class:`~ood.cluster.features.standby.replica.Replica` of an app's files."""

    def __init__(self, context: ReplicaContext) -> None:
        self._context, self._deps, self._name = context, context.deps, context.app
        self._home = context.deps.home.apps / context.app
        self._state_file = context.directory / "files.json"
        self._read_error = ""
        self._link = ReplicaLink(
            context,
            "files",
            send=self._send,
            receive=self._receive,
            routes=[
                (Route("GET", "/stream"), self._stream),
                (Route("POST", "/records"), self._records),
            ],
        )

    @property
    def _app(self) -> App:
        app: App | None = self._deps.store.document.apps.get(self._name)
        if app is None or app.release is None:
            raise NotFoundError(f"{self._name} has no release")
        return app

    @property
    def _mirror(self) -> Mirror:
        app = self._deps.store.document.apps.get(self._name)
        account = find_account(app.user, app.group) if app else owner_of((self._home / DATA).stat())
        return Mirror(self._home, account, self._state_file)

    async def lead(self) -> None:
        await self._link.stop()
        await self._take_over()
        self._link.lead()

    async def follow(self) -> None:
        if not self._link.is_following:
            await self._link.stop()
            self._link.is_following = True

    async def flush(self) -> None:
        await self._link.flush()

    def lag(self) -> str:
        return self._link.lag()

    async def close(self) -> None:
        await self._link.close()

    async def keep_unsynced(self) -> None:
        if (self._home / DATA).exists():
            await _in_thread(self._mirror.keep_unsynced)

    async def dissolve(self, *, keep: bool) -> None:
        if not (self._home / DATA).exists():
            return
        if keep:
            with suppress(NotFoundError):  # the app was deleted
                await self._take_over()
        else:
            await _in_thread(self._mirror.remove)
        await _in_thread(self._mirror.discard_spare)

    async def _take_over(self) -> None:
        """Make the last copy the app's own, and finish an update that it has missed."""
        await self._provision(self._app.release)
        mirror, app, data = self._mirror, self._app, self._deps.data
        state = mirror.state()
        if not state.is_copy:
            return
        if not (self._home / "releases" / str(app.release)).exists():
            raise UnavailableError(f"release {app.release} of {self._name} can't be copied here")
        before = replace(app, release=state.releases[0])
        if before != app:
            await data.share(self._name, app, before)
        _ = await data.gather(self._name, app, before)  # it logs its notes
        await self._seal(str(app.release))
        await _in_thread(mirror.save, replace(state, is_copy=False, synced_ns=file_time_ns()))

    async def _provision(self, release: str | None) -> None:
        """Provide the app's user, and a release with the Node that it needs on this member."""
        if self._state_file.exists():
            await _in_thread(self._mirror.finish_install)
        cluster = self._deps.controller.machines.cluster
        assert cluster is not None
        await cluster.take_over(self._name, replace(self._app, release=release))

    async def _seal(self, release: str) -> None:
        with suppress(ConflictError):  # it stays writable, as its status shows
            _ = await self._deps.data.seal(self._name, replace(self._app, release=release))

    # -- on the leader

    async def _send(self) -> None:
        mirror = self._mirror
        began_ns = file_time_ns()
        layout = await _in_thread(mirror.layout, self._app.release)
        self._read_error = ""
        await self._link.ask("sync", layout)
        if self._read_error:  # the standby has got the other files
            raise ConflictError(self._read_error)
        await _in_thread(mirror.save, MirrorState(releases=layout.releases, synced_ns=began_ns))
        if (self._home / SPARE).exists():
            # Removing links gives files new ctimes, by which they would count as unsynced.
            await _in_thread(mirror.discard_spare)
            await self._send()

    async def _stream(self, request: WebRequest) -> None:
        account, reactor = self._mirror.account, self._deps.reactor

        async def send() -> None:
            with rsync.relayed_socket(reactor) as (connection, end):
                self._link.serve(request, end)
                try:
                    await rsync.send(reactor, connection, account, self._home)
                except DatabaseError as error:
                    if rsync.has_skipped_files(error):
                        self._read_error = error.stderr.splitlines()[0]

        self._link.work.run(f"sending the files of {self._name}", send())

    async def _records(self, request: WebRequest) -> object:
        copied, mirror = msgspec.convert(json_body(request), _Copied), self._mirror
        changed = await _in_thread(mirror.changed_records, copied.layout, copied.digests)
        if await _in_thread(mirror.layout, self._app.release) != copied.layout:
            raise UnavailableError("an update is moving them")
        return msgspec.to_builtins(changed)

    # -- on the standby

    async def _receive(self, request: WebRequest) -> None:
        layout = msgspec.convert(json_body(request), Layout)
        for release in layout.releases:
            await self._provision(release)
        mirror = self._mirror
        for tree, arguments in (await _in_thread(mirror.prepare, layout, self._app)).items():
            if not await self._copy(tree, arguments):
                await _in_thread(mirror.discard_spare, tree)
                fresh = await _in_thread(mirror.prepare, layout, self._app)
                await self._copy(tree, fresh[tree])
        copied = _Copied(layout, await _in_thread(mirror.digests, layout))
        changed = msgspec.convert(await self._link.ask("records", copied), Records)
        self._link.check_following()
        await _in_thread(mirror.install, layout, changed)
        for release in (*layout.releases, *layout.retired):
            await run_shielded(self._seal(release))

    async def _copy(self, tree: str, arguments: Sequence[str], *, is_retry: bool = False) -> bool:
        """Update a spare tree; return False if its read-only code may be in the way."""
        mirror = self._mirror
        try:
            sender = await self._link.connect()
            await rsync.receive(self._deps.reactor, sender, mirror.account, tree, arguments)
        except DatabaseError as error:
            if rsync.has_failed_to_link(error) and not is_retry:
                return await self._copy(tree, arguments, is_retry=True)
            if not (rsync.has_skipped_files(error) and mirror.is_read_only_spare(tree)):
                raise
            return False
        return True
