"""Creates apps from sources, completely or not at all."""

from __future__ import annotations

import os
import shlex
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, NamedTuple

import msgspec

from ood.common.background import to_the_end
from ood.control.checks import (
    check_files,
    check_same,
    check_user,
    normalize_new,
    single_machine_reason,
)
from ood.control.configuration import Configuration
from ood.control.deployments import Deployments
from ood.control.generatedsecrets import with_renewed_secrets
from ood.control.machines import Machines
from ood.control.origins import notes, on_release, remembered, with_written
from ood.control.parts import Parts
from ood.control.progress import DeploymentProgress
from ood.control.users import NEW
from ood.data.core.copies import before_failures
from ood.deploy.releases.ownapi import API, ApiAddress
from ood.detect.building.planning import DIRECTORY
from ood.errors import (
    ConflictError,
    Fault,
    InvalidError,
    OodError,
    QuestionError,
    SiteWithApi,
)
from ood.model.apptypes import PROXY, STATIC
from ood.model.copies import FAILED, UPDATE, Occasion, rollback_command
from ood.model.document import App, Document, to_plain
from ood.model.guardwarnings import check_new_guards
from ood.model.logins import ASK, DATABASE, NONE
from ood.model.release import Order, Release, WithData
from ood.model.schema import check_app, check_settable

SHARED_WITH_API = ("env", "user", "node", "confine", "allowRead", "allowWrite", "installEnv")
"""Settings of a new site that also apply to its API."""


class _Remains(NamedTuple):
    """What a deleted app has left under a name.

    :ivar engines: those of its databases.
    """

    exist: bool
    engines: set[str]


class InitialDeployments:
    """Creates apps with their first release."""

    def __init__(
        self,
        parts: Parts,
        machines: Machines,
        deployments: Deployments,
        configuration: Configuration,
    ) -> None:
        self._store, self._releases, self._data = parts.store, parts.releases, parts.data
        self._databases, self._sites = parts.databases, parts.sites
        self._machines = machines
        self._deployments = deployments
        self._configuration = configuration

    async def init(
        self, name: str, order: Order, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> bool:
        """Create an app, or two if its front end and its API are both servers.

        :param values: the user's settings.
        :return: whether it is new.
        :raises OodError: it failed; nothing is left of the app.
        """
        try:
            return await self._init(name, order, values, progress)
        except QuestionError as question:
            if question.site is None:
                raise
            return await self._init_both(name, question.site, order, values, progress)

    async def _init_both(
        self,
        name: str,
        site: SiteWithApi,
        order: Order,
        values: Mapping[str, Any],
        progress: DeploymentProgress,
    ) -> bool:
        """Create an app for the API, and a front-end app that routes the API's paths to it."""
        api = f"{name.replace('.', '-')}-api"  # with a dot it would be a host name
        progress.note(f"{site.api} is its API: a separate app, {api}, for {', '.join(site.paths)}")
        inherited = {key: values[key] for key in SHARED_WITH_API if key in values}
        earlier = self._remains(api)
        is_new = await self._init(
            api, _for(order, site.api), {**inherited, "partOf": name}, progress.of_part(api)
        )
        try:
            address = str(ApiAddress.of(site, self._store.document.app(api).port))
            pages = _for(order, site.frontend, **{API: address}, **{DATABASE: ""})
            route = f"{api} strip" if site.strip else api
            routes = dict.fromkeys(site.paths, route)
            return await self._init(name, pages, {**values, "routes": routes}, progress)
        except BaseException:
            if is_new:
                await to_the_end(self._undo(api, earlier))
            raise

    async def _undo(self, name: str, earlier: _Remains) -> None:
        app = self._store.document.app(name)
        await self._store.update(lambda document: document.without_app(name))
        if earlier.exist and self._sites is not None:
            with suppress(OodError):  # report the first failure
                self._sites.remember(name, app)  # its release has the data now
        with suppress(OodError):  # report the first failure
            await self._remove(name, app.user or "", earlier)

    async def _init(
        self, name: str, order: Order, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> bool:
        check_settable(values)
        new_user = values.get("user") in {None, NEW} and os.geteuid() == 0
        values = {key: value for key, value in values.items() if key != "user" or not new_user}
        app = self._planned(name, order, values)
        existing = self._store.document.apps.get(name)
        if existing is not None:
            _check_same_source(name, existing, order, values)
            self._check_databases(name, order)
            progress.note(f"{name} already exists, from the same source")
            return False
        self._configuration.checked(self._store.document.with_app(name, app))
        async with self._deployments.locked(name):
            user, earlier = "", self._remains(name)
            try:
                if new_user:
                    progress.step("creating its user")
                    user = await self._data.make_user(name)
                    app = msgspec.structs.replace(app, user=user)
                    if "confine" not in values:
                        app = self._confined(name, app, progress)
                app = with_renewed_secrets(app, self._sites.former(name) if self._sites else None)
                await self._data.prepare(name, app)
                order = remembered(app, order)
                moved: list[str] = []
                kept: list[Occasion] = []
                migrating = partial(self._before_migration, name, app, moved, kept, progress)
                release = await self._releases.build(name, app, order, progress.step, migrating)
                if user:
                    progress.note(f"runs as {user}, its own user")
                free_port = "port" not in values
                work = self._add(
                    name, app, release, order, progress, moved=moved, free_port=free_port
                )
                await to_the_end(work, final=True)
            except BaseException:
                with suppress(OodError):  # the first error is the relevant one
                    await to_the_end(self._remove(name, user, earlier))
                raise
            if kept and self._sites is not None:
                done = msgspec.structs.replace(kept[-1], kind=UPDATE, reason="the update")
                with suppress(OodError):  # it stays labelled as unfinished
                    await self._sites.conclude(name, done)
        return True

    def _confined(self, name: str, app: App, progress: DeploymentProgress) -> App:
        """Confine a new app; if a machine's ood can't, say so and add it as that ood would."""
        outdated = ", ".join(self._machines.outdated())
        if not outdated:
            return msgspec.structs.replace(app, confine=True)
        quoted = shlex.quote(name)
        progress.note(
            f"is NOT confined: the ood on {outdated} is too old for that. After its update: "
            f"ood config -a {quoted} -s confine true && ood restart {quoted}"
        )
        return app

    def _check_databases(self, name: str, order: Order) -> None:
        """Check that an existing app, or one of its parts, has the requested databases.

        :raises ConflictError: one is missing.
        """
        if self._databases is None:
            return
        apps = (name, *self._store.document.parts(name))
        present = {engine for app in apps for engine in self._databases.engines(app)}
        for engine in order.answers.get(DATABASE, "").split(","):
            if engine not in {"", ASK, NONE, *present}:
                reason = f"the app {name} already exists, without a database in {engine}"
                command = shlex.join(("ood", "database", "add", name, engine))
                raise ConflictError(reason, f"to add one: {command}")

    def _planned(self, name: str, order: Order, values: Mapping[str, Any]) -> App:
        """Return the app as far as it is known before its release.

        :raises InvalidError: with all errors.
        """
        if order.source is None:
            raise InvalidError([Fault("source", "is missing", "the location of the app")])
        origin = {"source": order.source, **({} if order.ref is None else {"ref": order.ref})}
        port = self._configuration.free_port(self._store.document)
        app = check_app(name, {"port": port, **origin, **values})
        check_new_guards({}, to_plain(app))
        check_user(app)
        if app.type == PROXY:
            problem = "is proxy, which has no source: its servers run elsewhere"
            raise InvalidError([Fault("type", problem, "node, static")])
        return normalize_new(app)

    async def _add(
        self,
        name: str,
        app: App,
        release: str,
        order: Order,
        progress: DeploymentProgress,
        *,
        moved: Sequence[str],
        free_port: bool,
    ) -> None:
        """Add the app to the document.

        :param moved: written paths of a deleted app that were shared for the release command.
        :param free_port: whether ood chose the port, which another app may have taken during the
            build.
        """
        record: Release = self._deployments.record(name, release)
        final, overruled = on_release(name, app, record, order)
        for note in notes(name, record, overruled):
            progress.note(note)
        final = msgspec.structs.replace(final, node_choice=record.node)
        placed = self._releases.placed(name, final)
        check_files(placed)
        why = "its database is here" if self._engines(name) else single_machine_reason(placed)
        earlier = self._machines.of_deleted(name)
        if earlier and not why:
            why = f"the deleted {name} ran here"
        pinned = self._machines.pinned(final) if why else final
        if pinned != final:
            hint = f"to run it on all: ood config -a {shlex.quote(name)} --unset machines"
            progress.note(f"runs on this machine only: {why} ({hint})")
            final = pinned
        if left := [machine for machine in earlier if machine not in final.machines]:
            progress.note(f"what the deleted {name} wrote on {', '.join(left)} stays there")
        final = await self._with_data(name, final, progress, moved)

        def add(now: Document) -> Document:
            port = (
                self._configuration.free_port(now)
                if free_port and final.port == app.port != 0
                else final.port
            )
            return self._configuration.checked(
                now.with_app(name, msgspec.structs.replace(final, port=port))
            )

        await self._store.update(add)

    async def _before_migration(
        self,
        name: str,
        app: App,
        moved: list[str],
        kept: list[Occasion],
        progress: DeploymentProgress,
    ) -> WithData | None:
        """Give the release command the files of a deleted app; add their paths to ``moved``.

        :param kept: gets the occasion of the copy that is made first.
        """
        former = await self._inherited(name, app)
        deleted = former or (self._sites.former(name) if self._sites else None)
        if deleted is not None and not self._machines.has_files(name, deleted):
            deleted = None
        if deleted is not None and self._sites is not None and not kept:
            # Like an update, it counts as failed until it ends; a retry copies the damage.
            kept.append(self._sites.occasion("the unfinished update", kind=FAILED))
            await self._sites.keep(name, kept[-1], deleted)
            copies = self._sites.copies(name)
            own = next(copy for copy in copies if copy.name == kept[-1].name)
            undo = rollback_command(name, before_failures(copies, own).name)
            progress.note(f"to undo its release command once {name} exists again: {undo}")
        if former is None:
            return None

        @asynccontextmanager
        async def attached(release: str, directory: str, _: Sequence[str]) -> AsyncIterator[None]:
            moved.extend((await self._data.written(name, former)).shared)
            async with self._data.attached(name, former, former, release, directory):
                yield

        return attached

    async def _inherited(self, name: str, app: App) -> App | None:
        """Give the files of a deleted program to the user of ``app``; return its settings."""
        former = self._former(name, app)
        if former is None or not (former.is_program and app.is_program):
            return None
        await self._data.settle(name, app)
        return msgspec.structs.replace(former, user=app.user, group=app.group)

    async def _with_data(
        self, name: str, app: App, progress: DeploymentProgress, moved: Sequence[str]
    ) -> App:
        """Link the app's data into its release, with all that a deleted app of its name wrote."""
        former = await self._inherited(name, app)
        if former is None:
            await self._data.share(name, app, None, ())
            return app
        wrote = await self._data.written(name, former)
        paths = dict.fromkeys((*former.shared, *moved, *wrote.shared))
        if new := [path for path in paths if path not in app.shared]:
            app = with_written(app, new)
        await self._data.share(name, app, former, wrote.along)
        if paths:
            progress.note(f"has the data of the deleted {name}: {', '.join(paths)}")
        for note in await self._data.gather(name, app, former):
            progress.note(note)
        return app

    def _former(self, name: str, app: App) -> App | None:
        """Return the settings of a deleted app whose release has the data for ``app``.

        If the last app of that name had no release or was static, as a placeholder is, an earlier
        one may have left some.
        """
        former = None if self._sites is None else self._sites.former(name)
        is_program = former is not None and former.release is not None and former.is_program
        if former is not None and is_program and self._machines.has_files(name, former):
            return former
        releases = self._releases.listed(name, None)
        names = (release.name for release in releases if release.found.get("type") != STATIC)
        shared = app.shared if former is None else former.shared
        earlier = (
            msgspec.structs.replace(app, release=release, shared=shared)
            for release in names
            if release != app.release
        )
        return next((one for one in earlier if self._machines.has_files(name, one)), None)

    def _remains(self, name: str) -> _Remains:
        has_traces = self._sites is not None and self._sites.has_traces(name)
        return _Remains(has_traces or bool(self._releases.listed(name, None)), self._engines(name))

    def _engines(self, name: str) -> set[str]:
        """Return the engines of an app's databases: a deleted app may have left some."""
        return (
            set() if self._databases is None else {one.engine for one in self._databases.of(name)}
        )

    async def _remove(self, name: str, user: str, earlier: _Remains) -> None:
        """Remove what a failed attempt has created, but nothing that a deleted app has left."""
        for engine in self._engines(name) - earlier.engines:
            assert self._databases is not None
            await self._databases.remove(name, engine)
        if earlier.exist:
            return
        await self._releases.abandon(name)
        if user:
            await self._data.remove_user(name, user)


def _for(order: Order, directory: str, **answers: str) -> Order:
    """Return the order for one of several programs in the sources."""
    answers = {**order.answers, DIRECTORY: directory, **answers}
    return msgspec.structs.replace(order, answers=answers)


def _check_same_source(name: str, app: App, order: Order, values: Mapping[str, Any]) -> None:
    """Check that the existing app is identical to the requested one.

    :raises ConflictError: it isn't.
    """
    if app.source != order.source or app.ref != order.ref:
        source = f"from {app.source}" if app.source else "without a source"
        command = shlex.join(("ood", "deploy", name, order.source or "SOURCE"))
        reason = f"the app {name} already exists, {source}"
        raise ConflictError(reason, f"to deploy a new release: {command}")
    check_same(name, app, values)
