"""Deployments and rollbacks of sites and their parts, one at a time for each app."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from shlex import join
from typing import Any

import msgspec
from twisted.internet.task import deferLater

from ood.common.background import to_the_end
from ood.common.reporting import reported
from ood.common.waiting import Waiters
from ood.control.dependencies import Parts, changed
from ood.control.deploying.access_rules import ReleaseGuards, of_same_source
from ood.control.deploying.existing_app import ExistingApp
from ood.control.deploying.overlap import with_overlap
from ood.control.deploying.pipeline import Pipeline, dry_run
from ood.control.deploying.progress import DeploymentProgress, of_part
from ood.control.deploying.rollback_target import earlier_release, matching_release, release_hint
from ood.control.deploying.snapshots import (
    apps_in_snapshot,
    list_snapshots,
)
from ood.control.deploying.startup_guard import Starts
from ood.control.deploying.switching import Switching
from ood.control.deploying.update_guard import Rehearse, UpdateGuard
from ood.control.machines import Machines
from ood.control.records.interruptions import Note
from ood.control.settings.checks import check_has_files
from ood.control.settings.provenance import (
    on_release,
    remembered,
    without_release,
)
from ood.errors import (
    ConflictError,
    DataReplacedError,
    InvalidError,
    NotFoundError,
    OodError,
    UnsafeError,
)
from ood.model.access.changes import openings
from ood.model.conflicts import former_name_fault
from ood.model.copies import Gap, Replaced
from ood.model.deployment.release import (
    OWN_DIRECTORY,
    FixOrder,
    NothingNewError,
    OnStep,
    Order,
    PushOrder,
    Release,
)
from ood.model.document import App, Document
from ood.model.plan import Plan, completed
from ood.model.schema import changed_app, check_settable


class Deployments:
    """Creates and activates releases, one at a time for each app."""

    rehearse: Rehearse | None = None

    def __init__(self, parts: Parts, machines: Machines) -> None:
        self._store, self._releases = parts.store, parts.releases
        self._data, self._commands = parts.data, parts.commands
        self._parts, self._interruptions = parts, parts.interruptions
        self._clock, self._events = parts.clock, parts.events
        self._machines = machines
        self._starts = Starts(parts)
        self.restarting = self._starts.restarting
        self._busy: set[str] = set()
        self._tidying: set[str] = set()
        self._unlocked = Waiters()
        self.guards = ReleaseGuards(parts, machines, self.record)
        self._switching = Switching(parts, machines, self.guards)

    @property
    def busy(self) -> bool:
        """Whether a deployment is in progress."""
        return bool(self._busy)

    def commanded(self, name: str) -> Sequence[str]:
        """Return the releases in which an administrator's commands run."""
        return self._commands.releases(name)

    def in_use(self, name: str) -> set[str]:
        """Return the releases that must stay, although they may not be current."""
        unsaved = self._parts.sites.releases_in_use(name)
        return {*self._data.ungathered(name), *self.commanded(name), *unsaved}

    async def wait_until_unlocked(self, name: str) -> None:
        while self.is_locked(name):
            await self._unlocked.wait()
            await deferLater(self._clock, 0)  # the command that held the lock ends first

    def is_locked(self, name: str) -> bool:
        return name in self._busy

    # -- a site with the parts that come from its source

    async def deploy(self, name: str, order: Order, report: OnStep) -> Sequence[float]:
        """Deploy a site's parts and then the site; roll the parts back on failure.

        :return: the seconds that each stage has taken which may have migrated.
        """
        before: dict[str, str | None] = {}
        if self._interruptions.has_migrated(name):
            order = msgspec.structs.replace(order, if_new=order.if_new and order.security)
        part_order = Order(source=order.source, ref=order.ref, if_new=order.if_new)
        if isinstance(order, FixOrder):
            part_order = FixOrder(security=order.security, fixes=order.fixes, if_new=True)
        elif isinstance(order, PushOrder):
            part_order = order
        part_order = msgspec.structs.replace(part_order, fresh=order.fresh, verify=order.verify)
        if not (isinstance(order, FixOrder) or order.source or order.ref):
            part_order = msgspec.structs.replace(part_order, ref=self._app(name).ref)
        parts = [] if order.repeat else of_same_source(self._store.document, name)
        async with self.locked(name, *parts), self._recording(name, order) as record:
            note = DeploymentProgress(report, self._clock).note
            apps = {app: self._app(app) for app in (name, *parts)}
            guard = UpdateGuard(self._parts, apps, order, note, record, rehearse=self.rehearse)
            guarded = self._store.document
            try:
                for part in parts:
                    before[part] = self._app(part).release
                    await self._deploy(part, part_order, of_part(part, report), guard)
                await self._deploy(name, order, report, guard)
            except BaseException:
                await to_the_end(self._after_failure(before, guard, note))
                raise
            finally:
                await to_the_end(guard.aclose(), final=True)
            for part in (part for part in parts if self._app(part).ref and not self._app(name).ref):
                unset = join(("ood", "config", "-a", part, "--unset", "ref"))
                note(
                    f"warning: the component {part} still follows {self._app(part).ref}; to "
                    f"follow the default branch like {name}: {unset}"
                )
            for text in self._opened(guarded, name, *parts):
                note(text)
            await to_the_end(guard.succeeded(), final=True)
        return guard.migration_seconds

    async def preview(
        self, name: str, order: Order, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> dict[str, Plan]:
        """Return the plans that :meth:`deploy` would follow with some changed settings, by app."""
        check_settable(values)
        plans = {name: await self._preview(name, order, values, progress)}
        ref = order.ref if order.source or order.ref else self._app(name).ref
        for part in of_same_source(self._store.document, name):
            plans[part] = await self._preview(
                part, Order(source=order.source, ref=ref), {}, progress.of_part(part)
            )
        return plans

    async def _preview(
        self, name: str, order: Order, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> Plan:
        check_has_files(name, self._app(name))
        async with self.tidying(name):
            app = changed_app(name, without_release(self._app(name)), values)
            order = msgspec.structs.replace(remembered(app, order), if_new=False)
            plan = await self._releases.with_draft(name, app, order, progress.step, dry_run)
        overlap = app.overlap if "overlap" in values else self._app(name).overlap
        running = msgspec.structs.replace(self._app(name), overlap=overlap)
        plan = with_overlap(plan, self._parts.overlap_objection(name, running))
        return completed(plan, self._releases.plan(name, app))

    @asynccontextmanager
    async def _recording(self, name: str, order: Order) -> AsyncIterator[Note]:
        with self._interruptions.recording(name, order) as record:
            yield record

    def _opened(self, before: Document, *names: str) -> list[str]:
        """Describe what a switch of releases has opened."""
        after = before  # without what other commands have changed meanwhile
        for name in names:
            after = after.with_app(name, self._app(name))
        return openings(before, after)

    async def _after_failure(
        self, parts: Mapping[str, str | None], guard: UpdateGuard, note: Callable[[str], None]
    ) -> None:
        await self._roll_back_parts(parts, note)
        await guard.failed()

    async def _roll_back_parts(
        self, releases: Mapping[str, str | None], note: Callable[[str], None]
    ) -> None:
        for part, release in releases.items():
            new = self._app(part).release
            if new != release:
                with reported(f"can't undo the update of {part}", note):
                    await self._rollback(part, release, overwrite=True)
                    if new is not None and new not in self.in_use(part):
                        await self._releases.remove(part, new)

    async def rollback(self, name: str, release: str | None, *, overwrite: bool) -> list[str]:
        """Roll a site back to an earlier release, and its parts to match; return remarks.

        :param overwrite: whether to go on if that may cost data of which no copy can be kept.
        """
        parts = of_same_source(self._store.document, name)
        async with self.locked(name, *parts):
            guarded = self._store.document
            notes = await self._rollback(name, release, overwrite=overwrite)
            for part in parts:
                wanted = matching_release(self.listed(name), self.listed(part))
                if wanted is None and self._app(name).release and self._app(part).release:
                    notes.append(f"{part} was not rolled back: it has no release from that time")
                elif wanted not in {None, self._app(part).release}:
                    try:
                        notes += await self._rollback(part, wanted, overwrite=overwrite)
                    except UnsafeError as error:  # a repeated command would move the site again
                        again = join(("ood", "rollback", part, wanted or "", "--overwrite"))
                        raise ConflictError(
                            f"{name} was rolled back, but {part} wasn't: {error.message}",
                            f"to do it anyway: {again}",
                        ) from None
            return [*notes, *self._opened(guarded, name, *parts)]

    async def take_back(self, name: str, copy: str, *, overwrite: bool) -> Replaced:
        """Return a site and its parts to a copy, with its releases and data."""
        apps = [app for app, _ in apps_in_snapshot(self._parts, name, copy)]
        async with self.locked(name, *apps):
            with self._publishing(name, "rollback", "rollback"):
                return await to_the_end(self._take_back(name, apps, copy, overwrite), final=True)

    async def _take_back(self, name: str, apps: list[str], copy: str, overwrite: bool) -> Replaced:
        gaps: list[Gap] = []
        for app in apps:
            self._machines.check_here(app)
            await self._machines.apply_user(app)
            gaps += await self._machines.files_elsewhere(app)
        if gaps and not overwrite:
            raise UnsafeError(f"this snapshot of {gaps[0].app} lacks {gaps[0].text}")
        whole = {kept.name for kept in list_snapshots(self._parts, name) if not kept.partial}
        contents = apps_in_snapshot(self._parts, name, copy)
        replaced = await self._parts.sites.take_back(name, contents, overwrite=overwrite)
        if name in apps and copy in whole:
            self._interruptions.forget(name)
        try:
            for app in apps:
                await self._machines.settled(app)
        except OodError as error:
            raise DataReplacedError(name, error, replaced.undo) from None
        return msgspec.structs.replace(replaced, gaps=(*replaced.gaps, *gaps))

    # -- one app

    async def _deploy(self, name: str, order: Order, report: OnStep, guard: UpdateGuard) -> None:
        """Create and activate a release.

        It can be cancelled until the new workers are started.
        """
        progress = DeploymentProgress(report, self._clock)
        app = self._app(name)
        check_has_files(name, app)
        order = remembered(app, order)
        if app.is_program or order.source is None:  # it has data, or its own files are the source
            self._machines.check_here(name)
        if order.script is not None:
            changed_app(name, app, {"script": order.script})  # it may not be allowed

        with self._publishing(name, "deploy", "deployment"):
            await self._parts.sites.resumed(name)
            await self._ensure_user(name)
            await self._machines.apply_user(name)
            target = ExistingApp(
                name=name,
                app=without_release(self._app(name)),
                order=order,
                progress=progress,
                guard=guard,
                parts=self._parts,
                machines=self._machines,
                switching=self._switching,
                starts=self._starts,
                in_use=partial(self.in_use, name),
            )
            try:
                await Pipeline(self._releases, target, progress).run()
            except NothingNewError:
                if not isinstance(order, PushOrder):  # that may have been held back
                    where = f" in {order.ref}" if order.ref else ""
                    progress.note(f"there is nothing new{where}: {name} already runs this version")
            except BaseException as error:
                await to_the_end(self._switching.resume(name))
                if isinstance(error, OodError) and self._app(name).release == app.release:
                    progress.note(f"the deployment failed, so {name} stays on its current release")
                raise

    async def _ensure_user(self, name: str) -> None:
        """Create a user for a static site, so that root doesn't build its sources."""
        app = self._app(name)
        if os.geteuid() != 0 or app.is_program or app.user is not None:
            return
        user = await self._data.make_user(name)
        await self._store.update(lambda document: changed(document, name, user=user))

    async def _rollback(self, name: str, release: str | None, *, overwrite: bool) -> list[str]:
        """Activate an earlier release; return remarks."""
        check_has_files(name, self._app(name))
        await self._parts.sites.resumed(name)
        names = [record.name for record in self.listed(name)]
        wanted = earlier_release(name, self._app(name), names, release)
        with self._publishing(name, "rollback", "rollback"):
            await self._machines.apply_user(name)
            record = None if wanted is None else self.record(name, wanted)

            async def activate() -> list[str]:
                return await to_the_end(self._switching.activate_earlier(name, record), final=True)

            earlier, _ = on_release(name, self._app(name), record)
            ahead = await self._starts.kept_migrations(name, self._app(name), earlier)
            if self._machines.runs_here(earlier) and await self._starts.may_lose_data(
                name, earlier
            ):
                return await self._starts.roll_back(name, activate, overwrite=overwrite) + ahead
            return await activate() + ahead

    def listed(self, name: str) -> list[Release]:
        """Return an app's releases, newest first."""
        return self._releases.listed(name, self._app(name).release)

    @asynccontextmanager
    async def locked(self, *names: str) -> AsyncIterator[None]:
        """Lock the releases of apps.

        :raises ConflictError: they are already locked.
        :raises InvalidError: a name's directory is a link to that of another, renamed app.
        """
        for former, owner in self._store.document.former_names().items():
            if former in names and owner not in names:
                raise InvalidError([former_name_fault(former, owner)])
        async with AsyncExitStack() as stack:
            for name in dict.fromkeys(names):
                await stack.enter_async_context(self._locked(name))
            yield

    @asynccontextmanager
    async def tidying(self, name: str) -> AsyncIterator[None]:
        """Like :meth:`locked`, but commands wait for the block instead of failing."""
        async with self._locked(name, is_tidying=True):
            yield

    @asynccontextmanager
    async def _locked(self, name: str, *, is_tidying: bool = False) -> AsyncIterator[None]:
        while name in self._tidying:
            await self._unlocked.wait()
        if name in self._busy:
            hint = "wait until it has finished, or cancel it with Ctrl-C where it was started"
            raise ConflictError(f"{name} is already being deployed, restored or moved", hint)
        self._busy.add(name)
        if is_tidying:
            self._tidying.add(name)
        try:
            async with self._machines.alone(name):
                yield
        finally:
            self._busy.discard(name)
            self._tidying.discard(name)
            self._unlocked.release()

    @contextmanager
    def _publishing(self, name: str, action: str, noun: str) -> Iterator[None]:
        """Publish the result of a block as an event."""
        began = self._clock.seconds()
        before = self._app(name).release or OWN_DIRECTORY

        def release() -> str:
            now = self._store.document.apps.get(name)
            return (now.release if now is not None else None) or OWN_DIRECTORY

        def publish(outcome: str, text: str, reason: str = "", **more: object) -> None:
            elapsed_ms = round((self._clock.seconds() - began) * 1000)
            details = {"before": before, "release": release(), "elapsedMs": elapsed_ms}
            data = {"action": action, "outcome": outcome, "reason": reason, **details, **more}
            self._events.publish("deploy", text, name, **data)

        try:
            yield
        except OodError as error:
            text = f"the {noun} of {name} failed; {release()} stays in use: {error.message}"
            error.name_app(name)
            publish("failed", text, error.message, **error.advice_fields())
            raise
        except BaseException:
            publish("cancelled", f"the {noun} of {name} was cancelled; {release()} stays in use")
            raise
        app = self._store.document.apps.get(name)
        if action == "deploy" and app is not None and app.release == before:
            publish("succeeded", f"{name} is up to date; {release()} stays in use")
            return
        verb = "runs" if app is not None and app.running else "(stopped) is on"
        publish("succeeded", f"{name} {verb} {release()} after a {noun}")

    def record(self, name: str, release: str) -> Release:
        """Return the record of a release.

        :raises NotFoundError: there is none.
        """
        listed = self._releases.listed(name, None)
        found = next((record for record in listed if record.name == release), None)
        if found is None:
            raise NotFoundError(f"{name} has no release {release}", release_hint(name, []))
        return found

    def _app(self, name: str) -> App:
        return self._store.document.app(name)
