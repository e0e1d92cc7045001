"""Deployments of new and earlier releases.

The document is updated last, so nothing changes until the new workers respond. The app's data is
first moved to its data directory, where both releases find it.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from shlex import join

import msgspec
from twisted.internet.task import deferLater

from ood.common import userfiles
from ood.common.background import to_the_end
from ood.common.waiting import Waiters
from ood.control.checks import check_files, check_has_files, check_index
from ood.control.datacopies import DataCopies, UpdateCopy
from ood.control.earlier import earlier_release, matching_release, release_hint
from ood.control.interruptions import Note
from ood.control.machines import Machines
from ood.control.origins import (
    notes,
    on_release,
    remembered,
    with_written,
    without_release,
)
from ood.control.parts import Parts, changed
from ood.control.progress import DeploymentProgress, of_part
from ood.control.releaseguards import ReleaseGuards, of_same_source
from ood.control.reshaping import Reshaping
from ood.errors import (
    ConflictError,
    InvalidError,
    NotFoundError,
    OodError,
    UnsafeError,
    WorkerError,
)
from ood.events import Event
from ood.model.actions import DATA_REPLACED
from ood.model.conflicts import check_change
from ood.model.copies import Gap, Replaced
from ood.model.document import App, Document
from ood.model.openings import openings
from ood.model.release import (
    KEEPING,
    OWN_DIRECTORY,
    REMOVING,
    REPLACING,
    STARTING,
    SWITCHING,
    FixOrder,
    OnStep,
    Order,
    PushOrder,
    Release,
    WithData,
)
from ood.model.schema import changed_app
from ood.model.written import Written


class Deployments:
    """Creates and activates releases, one at a time for each app."""

    def __init__(self, parts: Parts, machines: Machines, copies: DataCopies) -> None:
        self._store, self._releases = parts.store, parts.releases
        self._data, self._commands = parts.data, parts.commands
        self._building, self._interruptions = parts.building, parts.interruptions
        self._clock, self._events = parts.clock, parts.events
        self._machines = machines
        self._copies = copies
        self._reshaping = Reshaping(parts, copies)
        self.restarting = self._reshaping.restarting
        self._busy: set[str] = set()
        self._tidying: set[str] = set()
        self._unlocked = Waiters()
        # Apps that were stopped to leave their own directory, with their settings until then.
        self._stopped: dict[str, App] = {}
        self.guards = ReleaseGuards(parts, machines, self.record)

    @property
    def busy(self) -> bool:
        """Whether a deployment is in progress."""
        return bool(self._busy)

    def commanded(self, name: str) -> Sequence[str]:
        """Return the releases in which an administrator's commands run."""
        return () if self._commands is None else self._commands.releases(name)

    def in_use(self, name: str) -> set[str]:
        """Return the releases that must stay, although they may not be current."""
        return {*self._data.ungathered(name), *self.commanded(name)}

    async def wait_until_unlocked(self, name: str) -> None:
        while self.is_locked(name):
            await self._unlocked.wait()
            await deferLater(self._clock, 0)  # the command that held the lock ends first

    def is_locked(self, name: str) -> bool:
        return name in self._busy

    # -- a site with the parts that come from its source

    async def deploy(self, name: str, order: Order, report: OnStep) -> None:
        """Deploy a site's parts and then the site; roll the parts back on failure."""
        before: dict[str, str | None] = {}
        if self._interruptions is not None and self._interruptions.has_migrated(name):
            order = msgspec.structs.replace(order, if_new=order.if_new and order.security)
        part_order = Order(source=order.source, ref=order.ref, if_new=order.if_new)
        if isinstance(order, FixOrder):
            part_order = FixOrder(security=order.security, fixes=order.fixes, if_new=True)
        elif isinstance(order, PushOrder):
            part_order = order
        part_order = msgspec.structs.replace(part_order, fresh=order.fresh)
        if not (isinstance(order, FixOrder) or order.source or order.ref):
            part_order = msgspec.structs.replace(part_order, ref=self._app(name).ref)
        parts = [] if order.repeat else of_same_source(self._store.document, name)
        apps = (name, *parts) if any(self._app(app).is_program for app in (name, *parts)) else ()
        async with self.locked(name, *parts), self._recording(name, order) as record:
            note = DeploymentProgress(report, self._clock).note
            copy = UpdateCopy(self._copies, apps, note, record)
            guarded = self._store.document
            try:
                for part in parts:
                    before[part] = self._app(part).release
                    await self._deploy(part, part_order, of_part(part, report), copy)
                await self._deploy(name, order, report, copy)
            except BaseException:
                await to_the_end(self._after_failure(before, copy))
                raise
            for part in (part for part in parts if self._app(part).ref and not self._app(name).ref):
                unset = join(("ood", "config", "-a", part, "--unset", "ref"))
                note(f"warning: {part} follows {self._app(part).ref}, unlike its site: {unset}")
            for text in self._opened(guarded, name, *parts):
                note(text)
            await to_the_end(copy.succeeded(), final=True)

    @asynccontextmanager
    async def _recording(self, name: str, order: Order) -> AsyncIterator[Note]:
        if self._interruptions is None:
            yield lambda **_: None
        else:
            with self._interruptions.recording(name, order) as record:
                yield record

    def _opened(self, before: Document, *names: str) -> list[str]:
        """Describe what a switch of releases has opened."""
        after = before  # without what other commands have changed meanwhile
        for name in names:
            after = after.with_app(name, self._app(name))
        return openings(before, after)

    async def _after_failure(self, parts: Mapping[str, str | None], copy: UpdateCopy) -> None:
        await self._roll_back_parts(parts)
        await copy.failed()

    async def _roll_back_parts(self, releases: Mapping[str, str | None]) -> None:
        for part, release in releases.items():
            new = self._app(part).release
            if new != release:
                with suppress(OodError):  # report the first failure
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
                    notes.append(f"{part} was not rolled back: it has no release of that time")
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
        apps = [app for app, _ in self._copies.contents(name, copy)]
        async with self.locked(name, *apps):
            with self._publishing(name, "rollback", "roll-back"):
                return await to_the_end(self._take_back(name, apps, copy, overwrite), final=True)

    async def _take_back(self, name: str, apps: list[str], copy: str, overwrite: bool) -> Replaced:
        gaps: list[Gap] = []
        for app in apps:
            self._machines.check_here(app)
            await self._machines.apply_user(app)
            gaps += await self._machines.files_elsewhere(app)
        if gaps and not overwrite:
            raise UnsafeError(f"this copy of {gaps[0].app} lacks {gaps[0].text}")
        whole = {kept.name for kept in self._copies.listed(name) if not kept.partial}
        replaced = await self._copies.take_back(name, copy, overwrite=overwrite)
        if self._interruptions is not None and name in apps and copy in whole:
            self._interruptions.forget(name)
        try:
            for app in apps:
                await self._machines.settled(app)
        except OodError as error:
            reason = DATA_REPLACED.format(name) + error.message
            raise WorkerError(reason, f"to undo that: {replaced.undo}") from None
        return msgspec.structs.replace(replaced, gaps=(*replaced.gaps, *gaps))

    # -- one app

    async def _deploy(self, name: str, order: Order, report: OnStep, copy: UpdateCopy) -> None:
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

        async def before_migration() -> WithData | None:
            progress.step("copying its data, which a migration may change")
            await copy.before_migration()
            if not app.is_program:
                return None
            self._machines.check_here(name)  # it may have been moved during the build
            for gap in await self._machines.files_elsewhere(name):
                progress.note(
                    "warning: the release command runs only on this machine, and doesn't reach "
                    f"{gap.text} ({gap.hint})"
                )
            return partial(self._with_data, name, progress.note)

        with self._publishing(name, "deploy", "deployment"):
            await self._copies.resumed(name)
            await self._ensure_user(name)
            await self._machines.apply_user(name)
            app = without_release(self._app(name))
            try:
                async with self._building(name, progress.note):
                    release = await self._releases.build(
                        name, app, order, progress.step, before_migration
                    )
                if release == (self._app(name).release or OWN_DIRECTORY):
                    if not isinstance(order, PushOrder):  # that may have been held back
                        progress.note(f"there is nothing new: {name} already runs this version")
                else:
                    work = self._activate_new(name, release, order, progress, copy)
                    await to_the_end(work, final=True)
            except BaseException:
                await to_the_end(self._resume(name))
                raise

    @asynccontextmanager
    async def _with_data(
        self,
        name: str,
        note: Callable[[str], None],
        release: str,
        directory: str,
        shared: Sequence[str],
    ) -> AsyncIterator[None]:
        """Give the release command the app's files, so that it doesn't migrate an empty copy."""
        async with self._handing_over(name, note):
            before = self._app(name)
            await self._add_shared(name, (await self._data.written(name, before)).shared, note)
            await self._share_changing(name, release, note)
            app = self._app(name)
            if app.release is None:
                app = changed_app(name, app, {"shared": [*dict.fromkeys((*app.shared, *shared))]})
                await to_the_end(self._stop_writers(name, app.shared))
            async with self._data.attached(name, app, before, release, directory):
                yield

    async def _stop_writers(self, name: str, shared: Sequence[str]) -> None:
        """Stop an app until :meth:`_resume` if it writes to ``shared`` in its own directory.

        A release gets a copy of those paths, and writes to two copies can't be merged.
        """
        app, copies = self._app(name), self._copies.copies
        writes = app.release is None and app.is_program and app.running
        if copies is None or not writes or not self._machines.runs_here(app):
            return
        if name not in self._stopped and any(
            userfiles.exists(f"{app.cwd}/{path}") for path in shared
        ):
            await copies.pause(name)
            self._stopped[name] = app

    async def _resume(self, name: str) -> None:
        if self._stopped.pop(name, None) is not None and self._copies.copies is not None:
            await self._copies.copies.release(name, None)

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
        await self._copies.resumed(name)
        names = [record.name for record in self.listed(name)]
        wanted = earlier_release(name, self._app(name), names, release)
        with self._publishing(name, "rollback", "roll-back"):
            await self._machines.apply_user(name)
            record = None if wanted is None else self.record(name, wanted)

            async def activate() -> list[str]:
                return await to_the_end(self._activate_earlier(name, record), final=True)

            earlier, _ = on_release(name, self._app(name), record)
            ahead = await self._reshaping.kept_migrations(name, self._app(name), earlier)
            if self._machines.runs_here(earlier) and await self._reshaping.is_possible(
                name, earlier
            ):
                return await self._reshaping.roll_back(name, activate, overwrite=overwrite) + ahead
            return await activate() + ahead

    async def _activate_earlier(self, name: str, record: Release | None) -> list[str]:
        remarks: list[str] = []
        async with self._handing_over(name, remarks.append):
            if record is not None:
                await self._share_data(name, record, None, remarks.append)
                await self._switch_with_data(name, record, None)
            else:
                shared = ", ".join(self._app(name).shared)
                await self._switch(name, None)
                if shared:
                    remarks.append(
                        f"{name} now uses the files in its own directory; what releases wrote to "
                        f"{shared} stays in its data directory"
                    )
        return remarks

    def listed(self, name: str) -> list[Release]:
        """Return an app's releases, newest first."""
        return self._releases.listed(name, self._app(name).release)

    @asynccontextmanager
    async def locked(self, *names: str) -> AsyncIterator[None]:
        """Lock the releases of apps.

        :raises ConflictError: they are already locked.
        """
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

        def publish(outcome: str, text: str, reason: str = "", **more: str) -> None:
            now = self._store.document.apps.get(name)
            release = (now.release if now is not None else None) or OWN_DIRECTORY
            elapsed_ms = round((self._clock.seconds() - began) * 1000)
            details = {"before": before, "release": release, "elapsedMs": elapsed_ms}
            data = {"action": action, "outcome": outcome, "reason": reason, **details, **more}
            self._events.publish("deploy", text.replace("RELEASE", release), name, **data)

        try:
            yield
        except OodError as error:
            text = f"the {noun} of {name} failed; RELEASE stays in use: {error.message}"
            publish("failed", text, error.message, hint=error.hint)
            raise
        except BaseException:
            publish("cancelled", f"the {noun} of {name} was cancelled; RELEASE stays in use")
            raise
        app = self._store.document.apps.get(name)
        text = "runs RELEASE" if app is not None and app.running else "is stopped, and has RELEASE"
        publish("succeeded", f"{name} {text} after a {noun}")

    async def _activate_new(
        self,
        name: str,
        release: str,
        order: Order,
        progress: DeploymentProgress,
        copy: UpdateCopy,
    ) -> None:
        def warn(text: str) -> None:
            progress.note(text)
            progress.note(copy.way_back(name))

        try:
            progress.step(KEEPING)
            await copy.keep()
            copy.record(started=True)
            record = self.record(name, release)
            _, overruled = on_release(name, self._app(name), record, order)
            for note in notes(name, record, overruled):
                progress.note(note)
            if record.tables is not None and record.tables.has_losses:
                progress.note(copy.way_back(name))
            async with self._handing_over(name, progress.note):
                await self._share_changing(name, record.name, progress.note)
                await self._share_data(name, record, order, progress.note)
                app = self._app(name)
                starting = STARTING if app.overlaps else REPLACING
                step = starting if app.running and app.has_workers else SWITCHING
                progress.step(step)
                new, _ = on_release(name, app, record, order)
                async with self._reshaping.updating(name, app, new, warn):
                    with self._restart_progress(name, lambda doing: progress.step(step, doing)):
                        await self._switch_with_data(name, record, order)
        except BaseException:
            with suppress(OodError):  # the rest is removed with the next deployment
                await self._releases.remove(name, release)
            raise
        progress.step(REMOVING)
        with suppress(OodError):
            await self._releases.prune(name, release, self.in_use(name))
        await self._gather(name, None, progress.note)  # tells what was saved from those releases

    @asynccontextmanager
    async def _handing_over(self, name: str, note: Callable[[str], None]) -> AsyncIterator[None]:
        """Keep what workers write during a switch of releases, whether it succeeds or not."""
        before = self._app(name)
        await self._gather(name, None, note)  # an earlier switch may have been interrupted
        try:
            yield
        finally:
            await self._gather(name, before, note)

    async def _gather(self, name: str, before: App | None, note: Callable[[str], None]) -> None:
        for text in await self._data.gather(name, self._app(name), before):
            note(text)

    @contextmanager
    def _restart_progress(self, name: str, report: Callable[[str], None]) -> Iterator[None]:
        """Report the progress of the app's restart during a block."""

        def on_event(event: Event) -> None:
            if event.kind == "restart" and event.app == name and event.data["doing"]:
                report(event.data["doing"])

        unsubscribe = self._events.subscribe(on_event)
        try:
            yield
        finally:
            unsubscribe()

    async def _share_data(
        self, name: str, release: Release, order: Order | None, note: Callable[[str], None]
    ) -> None:
        """Prepare ``release`` on the app's machines, and share the data written so far with it."""
        before = self._app(name)
        here = self._machines.runs_here(before)
        app = _switched(self._store.document, name, release, order)
        elsewhere = await self._machines.prepare(name, app, note)
        wrote = await self._data.written(name, before) if before.is_program and here else Written()
        await self._add_shared(name, (*wrote.shared, *elsewhere), note)
        app, _ = on_release(name, self._app(name), release, order)
        if app.is_program and here:
            await self._data.share(name, app, before, wrote.along)

    async def _share_changing(self, name: str, release: str, note: Callable[[str], None]) -> None:
        """Share what an app rewrites in its own directory, so that it stops for the last copy."""
        app = self._app(name)
        if app.release is None and app.cwd and app.is_program and self._machines.runs_here(app):
            await self._add_shared(name, await self._data.changing(name, app, release), note)

    async def _add_shared(
        self, name: str, found: Sequence[str], note: Callable[[str], None]
    ) -> None:
        """Store written paths before they are moved, so that a failure can't lose them."""
        new = tuple(path for path in dict.fromkeys(found) if path not in self._app(name).shared)
        if new:
            await self._store.update(
                lambda document: document.with_app(name, with_written(document.app(name), new))
            )
            note(f"{name} has written {', '.join(new)}; now kept in its data directory")

    async def _switch_with_data(self, name: str, release: Release, order: Order | None) -> None:
        """Activate ``release``; end the old workers first if it gets a copy of their data."""
        app, _ = on_release(name, self._app(name), release, order)
        await self._stop_writers(name, app.shared)
        before = self._stopped.get(name)
        if before is None:
            await self._switch(name, release, order)
            return
        paused = self._app(name)

        def back(document: Document) -> Document:
            """Undo the switch, but not the settings that a user has changed meanwhile."""
            now = msgspec.structs.replace(document.app(name), running=False)
            if now.release is not None:
                script = paused.script if order and order.script is not None else now.script
                now = msgspec.structs.replace(now, script=script, node_choice=paused.node_choice)
            return document.with_app(name, on_release(name, now, None)[0])

        try:
            await self._data.share(name, app, before, ())
            await self._switch(name, release, order)
            if before.has_workers:
                await self._store.update(lambda document: changed(document, name, running=True))
                await self._machines.settled(name)
                await self._machines.restart(name)  # only a restart watches its workers for a while
        except BaseException:
            await self._store.update(back)
            await self._machines.settled(name)
            raise
        finally:
            await self._resume(name)

    async def _switch(self, name: str, release: Release | None, order: Order | None = None) -> None:
        """Activate ``release``, and record it in the document on success."""
        app, new = self._app(name), order is not None
        order = order or self._order_made_by(name, app, release)

        def change(document: Document) -> App:
            return _switched(document, name, release, order)

        candidate = change(self._store.document)
        placed = self._releases.placed(name, candidate)
        check_files(placed)
        if new:
            check_index(self._releases.placed(name, app), placed)
        # It runs on the Node that it was built with, or a compatible one.
        built = msgspec.structs.replace(candidate, node_choice=release.node if release else None)
        node = await self._machines.provide_node(name, built)
        app = self._app(name)  # it may have been started or changed meanwhile

        def recorded(document: Document) -> Document:
            switched = msgspec.structs.replace(change(document), node_choice=node)
            return self.guards.with_switched(document, name, switched)

        async with self.guards.ahead(name, release):
            if app.running:
                candidate = msgspec.structs.replace(change(self._store.document), node_choice=node)
                await self._machines.restart(name, candidate)
            try:
                await self._store.update(recorded)
            except OodError:
                if app.running and name in self._store.document.apps:
                    with suppress(OodError):  # the first error is the relevant one
                        await self._machines.restart(name, app)
                raise
        await self._machines.agree(name)

    def _order_made_by(self, name: str, app: App, release: Release | None) -> Order | None:
        """Return the order of an earlier release, if it lacks settings that the app has now."""
        if release is None or app.source is not None:
            return None
        try:
            check_files(self._releases.placed(name, on_release(name, app, release)[0]))
        except InvalidError:
            return Order(script=release.script)
        return None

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


def _switched(document: Document, name: str, release: Release | None, order: Order | None) -> App:
    """Return an app with the settings of ``release``.

    :raises InvalidError: they conflict with the administrator's, or with another app.
    """
    app, _ = on_release(name, document.app(name), release, order)
    check_change(document, document.with_app(name, app), root=os.geteuid() == 0)
    return app
