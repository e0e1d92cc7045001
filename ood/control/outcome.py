"""Looks at what an app's visitors get once a command has started or replaced its workers."""

from __future__ import annotations

from enum import Enum, auto
from functools import partial
from shlex import quote
from typing import NamedTuple

from ood.control.dependencies import Parts
from ood.control.verification.background_workers import background_warnings
from ood.control.verification.first_start import settling_seconds
from ood.model.deployment.verification import Verification
from ood.model.remarks import HOME_PAGE_FAILS
from ood.model.status import Remark
from ood.procmon.verification.home_page import (
    check_home_page,
    is_verified,
    serves_home_page,
    warm_up_seconds,
)
from ood.procmon.verification.visiting import UNAVAILABLE, Visit


class Verdict(NamedTuple):
    """:ivar causes: why an app is not ready."""

    causes: list[str]
    warnings: list[str | Remark]


class Switch(Enum):
    """How the workers came to serve."""

    VERIFIED = auto()
    """They have had their time to warm up."""
    FORCED = auto()
    """The user has accepted that the home page may fail."""
    ROLLED_BACK = auto()
    """They got visitors at once, and may still be warming up."""


async def baseline(parts: Parts, name: str) -> Verification:
    """Return what to demand of an app's next release, given how the current one does."""
    app, checks = parts.store.document.app(name), parts.first_start
    if not (app.running and is_verified(app)):
        return Verification.COMPARE
    running = parts.apps.find(name)
    if running.status().state == "asleep":
        works = checks.home_pages.has_worked(name)
    else:
        works = await serves_home_page(checks.visitor(name, app, running.connect))
    return Verification.REQUIRE if works else Verification.COMPARE


async def has_failed(parts: Parts, name: str) -> bool:
    """Whether an app's home page keeps giving an error other than that of a start."""
    checks = parts.first_start
    visitor = checks.visitor(name, parts.store.document.app(name), parts.apps.find(name).connect)
    visit = await check_home_page(visitor, settling_seconds)
    return visit.is_error and visit.status != UNAVAILABLE


async def observe(parts: Parts, name: str, switch: Switch) -> Verdict:
    """Report a home page that fails, and background workers that don't start."""
    verdict = await _home_page(parts, name, switch)
    verdict.warnings.extend(await background_warnings(parts.clock, name, parts.apps.find(name)))
    return verdict


async def _home_page(parts: Parts, name: str, switch: Switch) -> Verdict:
    app, running, checks = parts.store.document.app(name), parts.apps.find(name), parts.first_start
    if not is_verified(app) or running.status().state != "online":
        return Verdict([], [])
    has_worked = checks.home_pages.has_worked(name)

    def patience(visit: Visit) -> float:
        may_be_slow = has_worked and (switch is Switch.ROLLED_BACK or visit.status is None)
        return warm_up_seconds(app, None) if may_be_slow else settling_seconds(visit)

    visit = await check_home_page(checks.visitor(name, app, running.connect), patience)
    checks.note(name, visit)
    if not (has_worked or visit.is_error):  # in effect, this is its first start
        placed, facts = parts.releases.placed(name, app), partial(parts.facts, name, app)
        return Verdict([], await checks.warnings(name, running, placed, visit, facts))
    if visit.works:
        return Verdict([], [])
    text = f"its home page fails: {visit.describe()}; see its log: ood log {quote(name)}"
    may_be_intended = not has_worked or switch is Switch.FORCED or visit.status == UNAVAILABLE
    return Verdict([], [Remark(HOME_PAGE_FAILS, text)]) if may_be_intended else Verdict([text], [])
