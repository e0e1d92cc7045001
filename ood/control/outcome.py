"""Checks that an app works after a command has started or replaced its workers."""

from __future__ import annotations

from enum import Enum, auto
from functools import partial
from shlex import quote
from typing import NamedTuple

from ood.control.dependencies import Dependencies
from ood.control.verification.background_workers import background_worker_warnings
from ood.control.verification.first_start import error_grace_seconds
from ood.errors import ConflictError, Remedy
from ood.model.deployment.verification import Verification
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.remarks import HOME_PAGE_FAILS, NOT_READY, not_ready_text
from ood.procmon.verification.home_page import (
    check_home_page,
    needs_verification,
    serves_home_page,
    warm_up_seconds,
)
from ood.procmon.verification.visitor import UNAVAILABLE, PageVisit


class ReadinessVerdict(NamedTuple):
    """The result of checking whether an app is ready to serve visitors.

    :ivar causes: why the app is not ready; empty if it is ready.
    """

    causes: list[str]
    warnings: list[str | Finding]


class SwitchMode(Enum):
    """The way an app's new workers went live: verified, forced or by a rollback."""

    VERIFIED = auto()
    """The workers have had their time to warm up."""
    FORCED = auto()
    """The user has accepted that the home page may fail."""
    ROLLED_BACK = auto()
    """The workers got visitors at once, and may still be warming up."""


def not_ready(cause: str) -> Finding:
    return app_fault(not_ready_text(cause), kind=NOT_READY)


async def required_verification(deps: Dependencies, name: str) -> Verification:
    """Return how strictly to check the home page of an app's next release.

    If the current release's home page works, the next one's must, too. This sends a request to find
    out, unless the app is stopped or scaled to zero.
    """
    app, checks = deps.store.document.app(name), deps.first_start
    if not (app.running and needs_verification(app)):
        return Verification.COMPARE
    running = deps.apps.find(name)
    if running.status().state == "asleep":
        works = checks.home_pages.has_worked(name)
    else:
        works = await serves_home_page(checks.visitor(name, app, running.connect))
    return Verification.REQUIRE if works else Verification.COMPARE


async def require_home_page(deps: Dependencies, name: str) -> None:
    """Check that an online app serves its home page, after some time to warm up."""
    app, running = deps.store.document.app(name), deps.apps.find(name)
    if running.status().state != "online":
        return
    visitor = deps.first_start.visitor(name, app, running.connect)
    visit = await check_home_page(visitor, lambda visit: warm_up_seconds(app, visit.status))
    if not visit.works:
        reason = f"the home page of {name} fails: {visit.describe()}"
        raise ConflictError(reason, Remedy("see its log", f"ood log {quote(name)}"))
    deps.first_start.record_visit(name, visit)


async def home_page_fails(deps: Dependencies, name: str) -> bool:
    """Whether an app's home page keeps returning an error other than 503 (still starting)."""
    checks = deps.first_start
    visitor = checks.visitor(name, deps.store.document.app(name), deps.apps.find(name).connect)
    visit = await check_home_page(visitor, error_grace_seconds)
    return visit.is_error and visit.status != UNAVAILABLE


async def check_after_switch(deps: Dependencies, name: str, switch: SwitchMode) -> ReadinessVerdict:
    """Check an app's home page and background workers after its workers were replaced.

    :param switch: how the workers went live. After a rollback they get time to warm up, and after a
        forced switch a failing home page is only a warning.
    """
    verdict = await _home_page(deps, name, switch)
    verdict.warnings.extend(
        await background_worker_warnings(deps.clock, name, deps.apps.find(name))
    )
    return verdict


async def _home_page(deps: Dependencies, name: str, switch: SwitchMode) -> ReadinessVerdict:
    app, running, checks = deps.store.document.app(name), deps.apps.find(name), deps.first_start
    if not needs_verification(app) or running.status().state != "online":
        return ReadinessVerdict([], [])
    has_worked = checks.home_pages.has_worked(name)

    def patience(visit: PageVisit) -> float:
        may_be_slow = has_worked and (switch is SwitchMode.ROLLED_BACK or visit.status is None)
        return warm_up_seconds(app, None) if may_be_slow else error_grace_seconds(visit)

    visit = await check_home_page(checks.visitor(name, app, running.connect), patience)
    checks.record_visit(name, visit)
    if not (has_worked or visit.is_error):  # in effect, this is its first start
        placed, facts = deps.releases.placed(name, app), partial(deps.facts, name, app)
        return ReadinessVerdict([], await checks.warnings(name, running, placed, visit, facts))
    if visit.works:
        return ReadinessVerdict([], [])
    text = f"its home page fails: {visit.describe()}; see its log: ood log {quote(name)}"
    may_be_intended = not has_worked or switch is SwitchMode.FORCED or visit.status == UNAVAILABLE
    return (
        ReadinessVerdict([], [app_fault(text, kind=HOME_PAGE_FAILS)])
        if may_be_intended
        else ReadinessVerdict([text], [])
    )
