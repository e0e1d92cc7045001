"""Protects the data of apps whose servers may change their tables as they start.

An ORM that makes the tables match its models drops each column that the models lack, so even a
return to earlier code can destroy data. A seed may empty tables at each start.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from shlex import join, quote

from ood.common.reporting import warn_on_error
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.risks import START, DataRisk
from ood.control.deploying.snapshot_groups import (
    NO_SNAPSHOT,
    conclude_snapshot,
    list_snapshots,
    take_complete_snapshot,
)
from ood.control.records.interruptions import BEFORE_START
from ood.detect.facts import Facts
from ood.detect.schema.facts import StartupFacts
from ood.errors import DataLossRiskError, OodError, WorkerError
from ood.events.action_log import on_own_initiative
from ood.events.consent import require_consent
from ood.model.data.snapshots import rollback_command
from ood.model.data.tables import abbreviate_names
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.deployment.side_effects import Loss
from ood.model.document import App
from ood.model.settings.snapshots import NEVER
from ood.snapshots.core.losses import A_TENTH, HALF
from ood.snapshots.loss_detection.detector import LossWatch
from ood.snapshots.loss_detection.startup import may_erase_at_start, recovery_remedies

UNPROTECTED_START = "it may delete rows as it starts, and no snapshot has them"


class StartupSnapshotPolicy:
    """Takes snapshots and watches for data loss when an app's start may alter its tables."""

    def __init__(self, deps: Dependencies) -> None:
        self._deps, self._store = deps, deps.store
        self._watch, self._facts = deps.losses.watch, deps.analyzer.of

    async def may_lose_data(self, name: str, app: App) -> bool:
        """Whether starting the release that ``app`` names may alter or empty tables."""
        startup = await self._startup(name, app)
        return startup.may_reshape or may_erase_at_start(app, startup)

    async def risk(self, name: str, old: App, new: App) -> DataRisk:
        """Return the risk of a new release's first start, which may apply its new migrations."""
        if await self._later_migrations(name, new, old):
            return DataRisk.MIGRATION
        return DataRisk.START if await self.may_lose_data(name, new) else DataRisk.NONE

    async def _startup(self, name: str, app: App) -> StartupFacts:
        if not app.is_program:
            return StartupFacts(may_erase=False, may_reshape=False)
        return (await self._facts(name, app)).startup

    async def _later_migrations(self, name: str, later: App, earlier: App) -> list[str]:
        if not (later.is_program and earlier.is_program):
            return []
        now, then = await self._facts(name, later), await self._facts(name, earlier)
        return sorted({*now.schema.migrations} - {*then.schema.migrations})

    async def later_migration_notes(self, name: str, current: App, earlier: App) -> list[str]:
        """Name the migrations that an earlier release doesn't know, and that stay applied."""
        later = await self._later_migrations(name, current, earlier)
        if not later:
            return []
        back = ("rollback", name, current.deployed or OWN_DIRECTORY)
        undo = join(("ood", *(("update", current.part_of) if current.part_of else back)))
        ways = [f"undo the rollback: {undo}"]
        snapshots = list_snapshots(self._deps, name)
        if any(
            snapshot.release == (earlier.release or "") and not snapshot.partial
            for snapshot in snapshots
        ):
            command = join(("ood", "rollback", name, earlier.release or OWN_DIRECTORY, "--data"))
            ways.append(f"restore the data from that time, too: {command}")
        return [
            f"later migrations remain applied to the database of {name}: "
            f"{abbreviate_names(later)}. If this release fails with them, {'; or '.join(ways)}"
        ]

    @asynccontextmanager
    async def rolling_back(
        self, name: str, remarks: list[str], *, overwrite: bool
    ) -> AsyncIterator[None]:
        """Protect the data while a block starts a release that may drop unknown columns.

        :param remarks: receives what the user should know.
        """
        try:
            snapshot = await take_complete_snapshot(
                self._deps, name, "the rollback", remarks.append
            )
        except OodError as error:
            if not overwrite:
                raise DataLossRiskError(
                    f"the snapshot of {name} before the rollback failed: {error.message}"
                ) from None
            snapshot = None
        way_back = "there is no snapshot of the data from before the rollback"
        if snapshot is not None:
            await conclude_snapshot(self._deps, name, snapshot, remarks.append)
            way_back = (
                "to restore the data from before the rollback: "
                f"{rollback_command(name, snapshot.name)}"
            )
        watch = await self._watch(name, self._store.document.app(name), snapshot is not None)
        try:
            async with watch.during(START, remarks.append, A_TENTH):
                yield
        except WorkerError as error:
            raise _with_remarks(error, *remarks, way_back) from None
        remarks.append(way_back)

    @asynccontextmanager
    async def explaining_failure(self, name: str, old: App, new: App) -> AsyncIterator[None]:
        """If a new release fails to start, warn that the old one may not start again either."""
        later = await self._later_migrations(name, new, old)
        try:
            yield
        except WorkerError as error:
            if not later or not (await self._startup(name, old)).refuses_newer_journal:
                raise
            raise _with_remarks(
                error,
                f"warning: if the new migrations have run ({abbreviate_names(later)}), "
                "the previous release will fail at its next start, for example after a reboot. "
                "Complete the update soon, or restore the previous data",
            ) from None

    @asynccontextmanager
    async def restarting(
        self, name: str, app: App, warn: Callable[[str], None]
    ) -> AsyncIterator[None]:
        """Watch a start. If it may empty tables, take a snapshot, and keep that if it does."""
        # Crash reports use these facts, too.
        facts = await self._facts(name, app) if app.is_program else Facts()
        startup = facts.startup
        if not app.is_program or app.snapshot_at_start is False:
            yield
            return
        expected = may_erase_at_start(app, startup) if app.release else bool(app.snapshot_at_start)
        watch = await self._watch(name, app, False)
        is_known_empty = watch.before and not (watch.has_rows or watch.faults)
        if is_known_empty:  # there is nothing to lose yet
            yield
            return
        # The search for SQLite files is bounded, and may have missed this app's.
        is_unseen = app.running and not watch.before and facts.databases.uses_sqlite
        snapshot, gaps = None, list[str]()
        if expected and app.snapshots != NEVER:
            try:
                snapshot = await take_complete_snapshot(self._deps, name, BEFORE_START, gaps.append)
            except OodError as error:
                warn(f"can't take a snapshot before starting the app: {error.message}")
                require_consent([Loss(name, "snapshot", UNPROTECTED_START)])
            watch = await self._watch(name, app, snapshot is not None)  # the snapshot took time
        try:
            async with watch.during(START, warn, A_TENTH if expected else HALF):
                yield
        finally:
            if snapshot is not None:
                # A seed may put back as many rows as it has removed.
                is_needed = bool(startup.erases) or is_unseen or not watch.is_intact
                await conclude_snapshot(self._deps, name, snapshot, warn, is_needed=is_needed)
            if watch.losses:
                advice = (
                    str(recovery_remedies(name, rollback_command(name, snapshot.name))[0])
                    if snapshot
                    else NO_SNAPSHOT
                )
                for text in (*gaps, advice):
                    warn(text)
            await self.record_losses(name, watch, warn)

    async def record_losses(self, name: str, watch: LossWatch, warn: Callable[[str], None]) -> None:
        """Turn on ``snapshotAtStart`` for an app that lost rows as it started."""
        app = self._store.document.apps.get(name)
        if not watch.found.rows or app is None or app.snapshot_at_start is not None:
            return
        with warn_on_error("can't set snapshotAtStart", warn), on_own_initiative():
            await self._store.update(lambda now: with_app_values(now, name, snapshot_at_start=True))
            if app.snapshots != NEVER:
                warn(
                    "from now on, ood takes a snapshot before it starts this app. If the deletion "
                    f"was intended: ood config -a {quote(name)} -s snapshotAtStart false"
                )


def _with_remarks(error: WorkerError, *remarks: str) -> WorkerError:
    return WorkerError(error.message, error.remedies, error.log).with_details(
        *error.details, *remarks
    )
