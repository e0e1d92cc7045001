"""Compares a home page's scripts and style sheets, and ``verifyPaths``, between two versions."""

from __future__ import annotations

import posixpath
from collections.abc import Collection
from dataclasses import replace
from enum import Enum
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from ood.common.recordfile import RecordFile
from ood.errors import Remedy
from ood.model.deployment.verification import VerificationError
from ood.model.document import App, Document
from ood.procmon.verification.home_page import PAGE_SECONDS, warm_up_seconds
from ood.procmon.verification.page_links import find_page_files
from ood.procmon.verification.visitor import (
    FILE,
    LIMITED,
    PAGE,
    PageAddress,
    PageVisit,
    PageVisitor,
    ProxyRules,
)

FILES_MAX = 30
"""Files of a page to request while the user waits, and as many of ``verifyPaths``."""
SURVEY_SECONDS = 30.0
"""Time after which no further file is requested."""
RECORD_BYTES_MAX = 16 << 20
"""Size of the stored outcomes: a few kilobytes for each of thousands of apps."""
SWITCH_ANYWAY = Remedy("to switch anyway, add --no-verify")


class Outcome(Enum):
    WORKS = "works"
    DENIED = "denied"
    FAILS = "fails"
    UNKNOWN = "unknown"


class FileResult(NamedTuple):
    """The result of requesting a file of the home page, or one of ``verifyPaths``."""

    outcome: Outcome
    visit: PageVisit | None = None


Survey = dict[str, FileResult]
"""Results by path. A file's query is left out, because it often has the version."""


class ProxyPreview(Protocol):
    """What the proxy would do for a version of an app, which needn't be live."""

    def rules(self, name: str, app: App) -> ProxyRules: ...

    def shares_host(self, name: str) -> bool:
        """Whether visitors come through another app or server, which has paths of its own."""

    async def kept_assets(self, visitor: PageVisitor) -> Collection[str]:
        """Return the paths that it would serve from earlier releases."""


class _Record(msgspec.Struct, frozen=True):
    """The release and the outcomes of the last survey, by app."""

    apps: dict[str, tuple[str | None, dict[str, Outcome]]] = {}


class PageFileCheck:
    """Requests what a browser would load, and finds what a new version has broken.

    :param path: stores the outcomes for apps that are asleep when they are updated.
    """

    def __init__(self, proxy: ProxyPreview, path: Path) -> None:
        self._proxy = proxy
        self._file = RecordFile(path, _Record, RECORD_BYTES_MAX)

    def converge(self, document: Document) -> None:
        renamed = document.former_names()
        apps = {renamed.get(name, name): last for name, last in self._file.record.apps.items()}
        self._file.change(apps={name: apps[name] for name in apps.keys() & document.apps.keys()})

    def remember(self, name: str, app: App, survey: Survey) -> None:
        if outcomes := {path: result.outcome for path, result in survey.items()}:
            self._file.change(apps={**self._file.record.apps, name: (app.release, outcomes)})

    def remembered(self, name: str, app: App) -> Survey:
        release, outcomes = self._file.record.apps.get(name, (None, {}))
        return {path: FileResult(outcomes[path]) for path in outcomes if release == app.release}

    async def survey(self, visitor: PageVisitor, earlier: Survey | None = None) -> Survey:
        """Request an app's ``verifyPaths``, and its home page's files.

        :param earlier: a survey of the same version, whose failures are to be tried again.
        """
        name, app, clock, known = visitor.name, visitor.app, visitor.clock, earlier or {}
        visitor = replace(visitor, rules=self._proxy.rules(name, app))
        seconds = max(warm_up_seconds(app, None), PAGE_SECONDS)
        page_seconds = max(app.health_timeout / 1000, PAGE_SECONDS)  # it may be an endless stream
        home = PageAddress(app.main_host(name), "/", secure=app.https == "only")
        cookies: dict[str, str] = {}
        page, address = await visitor.follow(home, cookies, page_seconds, PAGE)
        if page.is_error or page.loops:
            home = home._replace(secure=True)
            page, address = await visitor.follow(home, cookies, page_seconds, PAGE)
        if known.keys() - {*app.verify_paths} and (page.status == LIMITED or not page.works):
            return known
        is_page = page.status == HTTPStatus.OK and page.answers[-1].is_html
        files = find_page_files(page.answers[-1].body, address) if is_page else []
        own = {file.path.partition("?")[0]: file for file in files if visitor.has_host(file)}
        listed = {path: home._replace(path=path) for path in app.verify_paths}
        survey = {path: known.get(path, FileResult(Outcome.UNKNOWN)) for path in (*own, *listed)}
        deadline = clock.seconds() + SURVEY_SECONDS
        for addresses, accept in ((own, FILE), (listed, PAGE)):
            for path in [*addresses][:FILES_MAX]:
                if survey[path].outcome is not Outcome.WORKS and clock.seconds() < deadline:
                    visit, _ = await visitor.follow(addresses[path], {**cookies}, seconds, accept)
                    if visit.status != LIMITED:
                        survey[path] = FileResult(_judge(visit, is_file=accept == FILE), visit)
        return survey

    async def regression(self, visitor: PageVisitor, old: Survey, new: Survey) -> PageVisit | None:
        """Return a request that fails in the version of ``visitor`` where the old one worked."""
        listed, is_shared = visitor.app.verify_paths, self._proxy.shares_host(visitor.name)
        paths = [path for path in new if _has_regressed(path, old, new, listed, is_shared)]
        kept = await self._proxy.kept_assets(visitor) if paths else ()
        for path in paths:
            visit = new[path].visit
            if visit and not (
                path in kept and visit.status in {HTTPStatus.OK, HTTPStatus.NOT_FOUND}
            ):
                return visit._replace(path=path)
        return None

    async def verify_site(self, old: PageVisitor, new: PageVisitor) -> None:
        """Raise :class:`VerificationError` if a static site's new release has broken something."""
        if visit := await self.regression(new, await self.survey(old), await self.survey(new)):
            message = f"{new.name}: the new release fails on {describe_regression(new.app, visit)}"
            error = VerificationError(message, SWITCH_ANYWAY)
            raise error.with_details("the previous version stays in use")


def may_have_files(app: App, home_page: PageVisit) -> bool:
    """Whether a survey may find anything, given the home page as a worker serves it."""
    return bool(home_page.answers[-1].is_html or app.verify_paths or app.proxied_because())


def has_failures(survey: Survey) -> bool:
    return any(result.outcome in {Outcome.FAILS, Outcome.DENIED} for result in survey.values())


def describe_regression(app: App, visit: PageVisit) -> str:
    what = "one of verifyPaths" if visit.path in app.verify_paths else "a file of the home page"
    return f"{what}: {visit.describe()}" + " with an HTML page" * (visit.status == HTTPStatus.OK)


def _judge(visit: PageVisit, *, is_file: bool) -> Outcome:
    answer = visit.answers[-1]
    if answer.is_elsewhere:
        return Outcome.UNKNOWN
    if not visit.works or visit.status in {HTTPStatus.NOT_FOUND, HTTPStatus.GONE}:
        return Outcome.FAILS
    if (visit.status or 0) >= HTTPStatus.BAD_REQUEST:
        return Outcome.DENIED
    # Browsers run a script that is merely labelled as HTML, as by Express's res.send().
    if is_file and not answer.location and answer.is_html and answer.has_markup:
        return Outcome.DENIED if len(visit.answers) > 1 else Outcome.FAILS  # a login, or a fallback
    return Outcome.WORKS


def _has_regressed(
    path: str, old: Survey, new: Survey, listed: Collection[str], is_shared: bool
) -> bool:
    now = new[path].outcome
    if path in old:
        before = old[path].outcome
        if before is Outcome.WORKS:
            return now in {Outcome.FAILS, Outcome.DENIED}
        return path in listed and (before, now) == (Outcome.DENIED, Outcome.FAILS)
    if now is not Outcome.FAILS or path in listed:
        return False
    files = {file: result.outcome for file, result in old.items() if file not in listed}
    if any(
        files[file] is Outcome.FAILS and _are_alike(file, path)
        for file in files.keys() - new.keys()
    ):
        return False  # it may be the same file, with a new hash in its name
    directories = {posixpath.dirname(file) for file in files if files[file] is Outcome.WORKS}
    return posixpath.dirname(path) in directories if is_shared else bool(directories)


def _are_alike(path: str, other: str) -> bool:
    return posixpath.splitext(path)[1] == posixpath.splitext(other)[1]
