"""Plans the update of an app and its components, without building anything."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AsyncExitStack
from functools import partial
from shlex import join
from typing import Any

import msgspec

from ood.control.dependencies import Dependencies
from ood.control.deploying.access_rules import same_source_components
from ood.control.deploying.overlap import with_overlap_entry
from ood.control.deploying.pipeline import dry_run
from ood.control.deploying.preparation import add_local_files
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.release_records import releases_of
from ood.control.locks import AppLocks
from ood.control.machines import Machines
from ood.control.settings.checks import check_has_files
from ood.control.settings.provenance import (
    complete_order,
    without_release,
)
from ood.model.apps.site_port import with_port_entry
from ood.model.deployment.prebuilt import inherit_prebuilt
from ood.model.deployment.release import (
    DeployOrder,
)
from ood.model.document import App
from ood.model.plan import Plan, fill_pending_entries
from ood.model.schema import changed_app, check_settable


class DryRuns:
    """Answers ``ood plan`` for apps that exist."""

    def __init__(self, deps: Dependencies, machines: Machines, locks: AppLocks) -> None:
        self._deps, self._store, self._releases = deps, deps.store, deps.releases
        self._machines, self._locks = machines, locks

    async def dry_run_plans(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> dict[str, Plan]:
        """Return the plans that a deployment would follow with some changed settings, by app."""
        check_settable(values)
        order = inherit_prebuilt(name, self._app(name), order, releases_of(self._deps, name))
        plans = {name: await self._dry_run_plan(name, order, values, progress)}
        ref = order.ref if order.source or order.ref else self._app(name).ref
        for component in same_source_components(self._store.document, name):
            plans[component] = await self._dry_run_plan(
                component,
                DeployOrder(source=order.source, ref=ref, prebuilt=order.prebuilt),
                {},
                progress.for_component(component),
            )
        return plans

    async def _dry_run_plan(
        self, name: str, order: DeployOrder, values: Mapping[str, Any], progress: DeploymentProgress
    ) -> Plan:
        check_has_files(name, self._app(name))
        async with self._locks.housekeeping_lock(name), AsyncExitStack() as stack:
            app = changed_app(name, without_release(self._app(name)), values)
            order = msgspec.structs.replace(complete_order(app, order), if_new=False)
            stages = partial(dry_run, fetched=partial(add_local_files, self._deps, name))
            if app.stays_in_checkout:
                from ood.control.deploying.checkout_app import CheckoutSource  # noqa: PLC0415
                from ood.control.deploying.checkout_switch import CheckoutSwitcher  # noqa: PLC0415

                await stack.enter_async_context(
                    self._locks.locked(*self._store.document.in_checkout_of(name))
                )
                again = join(("ood", "plan", name))
                switcher = CheckoutSwitcher(self._deps, self._machines, name, again)
                source = CheckoutSource(switcher, name, app)
                order = await stack.enter_async_context(source.exported(order, progress))
                app, stages = source.app, partial(dry_run, fetched=source.add_local_files)
            plan = await self._releases.with_draft(name, app, order, progress.step, stages)
        overlap = app.overlap if "overlap" in values else self._app(name).overlap
        running = msgspec.structs.replace(self._app(name), overlap=overlap)
        await self._deps.monitor.inspect_storage(name)
        plan = with_port_entry(plan, running.observed_ports)
        plan = with_overlap_entry(plan, self._deps.monitor.overlap_objection(name, running))
        return fill_pending_entries(plan, self._releases.plan(name, app))

    def _app(self, name: str) -> App:
        return self._store.document.app(name)
