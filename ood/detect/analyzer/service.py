"""Starts the analysis, and keeps its facts beside each release."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.threads import deferToThread

import ood
from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.detect.analyzer.answer import PROGRAM, SECONDS_MAX, AnalysisError, as_release_errors
from ood.detect.analyzer.inputs import are_unchanged
from ood.detect.analyzer.waiting_processes import WaitingProcesses
from ood.detect.facts import Facts, Inputs
from ood.detect.request import BUILT, RUNNING, SERVED, SOURCES, AnalysisRequest, StartScript
from ood.errors import OodError
from ood.model.apps.types import STATIC
from ood.model.deployment.release import FACTS, release_directory
from ood.model.document import App, Document
from ood.model.http.private_files import Withheld
from ood.system.accounts import SystemUser, find_account, owner_of
from ood.system.runner import Runner

OWN_DIRECTORY_SECONDS = 5.0
"""Time for which an app without a release is assumed unchanged; then its files are compared."""
OFTEN_EDITED = ("", "package.json", ".env")
"""A change of these, or of the script, ends it at once."""


class _Remembered(NamedTuple):
    place: str
    version: object
    expires: float
    facts: Facts
    inputs: Inputs | None


class _Stored(msgspec.Struct, frozen=True):
    version: str
    start: StartScript
    facts: Facts


class Analyzer:
    """Analyses apps' source code in a child process, and caches the resulting facts.

    :param apps: the directory with all apps' files.
    """

    def __init__(self, runner: Runner, apps: Path) -> None:
        self._runner, self._apps = runner, str(apps)
        self._remembered: dict[str, _Remembered] = {}
        self._turn = DeferredLock()  # after an upgrade of ood, every app needs new facts
        self._waiting: dict[str, WaitingProcesses] = {}

    def converge(self, document: Document) -> None:
        for name in self._remembered.keys() - document.apps.keys():
            del self._remembered[name]

    @asynccontextmanager
    async def prestart(
        self, root: str, account: SystemUser, *, at_once: bool
    ) -> AsyncIterator[None]:
        """Have a process ready when the block analyses the build in ``root``.

        :param at_once: whether to start it now, along with one for the sources.
        """
        waiting = WaitingProcesses(partial(self._answer, None, account), self._runner.clock)
        self._waiting[root] = waiting
        try:
            waiting.fill(len((SOURCES, BUILT)) if at_once else 0)
            yield
        finally:
            del self._waiting[root]
            await waiting.stop()

    async def analyse(self, request: AnalysisRequest, account: SystemUser) -> Facts:
        """Return the facts; if that fails, only those that the project declares.

        :raises ReleaseError: not even those can be read.
        """
        try:
            return await self._run(request, account)
        except AnalysisError as error:
            if not request.reads_code:
                raise
            declared = await self._run(replace(request, reads_code=False), account)
            return replace(declared, failure=error.message)

    async def _run(self, request: AnalysisRequest, account: SystemUser) -> Facts:
        waiting = self._waiting.get(request.root)
        answer = waiting.ask(msgspec.json.encode(request)) if waiting else None
        if answer is None:
            answer = Deferred.fromCoroutine(self._answer(request, account))
        if waiting and request.stage == SOURCES:
            waiting.fill(1)
        return await answer

    async def _answer(
        self, request: AnalysisRequest | None, account: SystemUser, pipe: int | None = None
    ) -> Facts:
        with as_release_errors():
            return await self._runner.call(
                PROGRAM, request, account, seconds=SECONDS_MAX, stdin=pipe
            )

    async def of(self, name: str, app: App) -> Facts:
        """Return the facts of an app as it runs; they are empty if its files can't be read."""
        if facts := self._known(name, app):
            return facts
        if facts := await self._confirmed(name, app):
            return facts
        async with self._turn:
            return self._known(name, app) or await self._find(name, app)

    async def _confirmed(self, name: str, app: App) -> Facts | None:
        """Return the last facts if none of the files that they came from has changed."""
        last = self._remembered.get(name)
        if not last or not last.inputs or app.release or last.version != _version(app):
            return None
        with suppress(OodError):
            reader = find_account(app.user, app.group).identity
            if await deferToThread(are_unchanged, last.inputs, app.cwd, reader):
                return last.facts
        return None

    def _known(self, name: str, app: App) -> Facts | None:
        last = self._remembered.get(name)
        if last and last.version == _version(app) and self._runner.clock.seconds() < last.expires:
            return last.facts
        return self._stored(name, app)

    def latest(self, name: str, app: App) -> Facts | None:
        """Return the facts that are available at once; without a release, they may be outdated."""
        last = self._remembered.get(name)
        remembered = last.facts if last and last.place == (app.release or app.cwd) else None
        return self._stored(name, app) or remembered

    def _stored(self, name: str, app: App) -> Facts | None:
        if app.release is not None:
            with suppress(OSError, msgspec.DecodeError):
                text = Path(release_directory(self._apps, name, app.release) + FACTS).read_bytes()
                stored = msgspec.json.decode(text, type=_Stored)  # noqa: TID251 - ood's own record
                if (stored.version, stored.start) == (ood.__version__, _start(app)):
                    return stored.facts
        return None

    async def _find(self, name: str, app: App) -> Facts:
        root = release_directory(self._apps, name, app.release) if app.release else app.cwd
        # A restore creates a release's directory before it fills it.
        if not userfiles.is_directory(root) or (app.release and not any(Path(root).glob("*"))):
            return Facts(failure="the app's files aren't on this server")
        directory, version = app.directory if app.release else "", _version(app)
        request = AnalysisRequest(
            stage=RUNNING,
            root=root,
            app=name,
            directory=directory,
            base=directory,
            reads_code=app.source_analysis is not False,
            start=_start(app),
        )
        try:
            facts = await self.analyse(request, find_account(app.user, app.group))
        except OodError as error:
            facts, inputs = Facts(failure=error.message), None
        else:
            facts, inputs = replace(facts, inputs=None), None if facts.failure else facts.inputs
            if app.release is not None and os.path.isdir(root):
                self.store(name, app.release, _start(app), facts)
        expires = self._runner.clock.seconds() + OWN_DIRECTORY_SECONDS
        place = app.release or app.cwd
        self._remembered[name] = _Remembered(place, version, expires, facts, inputs)
        return facts

    async def withheld(self, name: str, app: App) -> Withheld:
        """Read what the files of an app withhold from visitors now.

        :raises OodError: they can't be read.
        """
        root = release_directory(self._apps, name, app.release) if app.release else app.cwd
        request = AnalysisRequest(
            stage=SERVED,
            root=root,
            app=name,
            directory=app.directory if app.release else "",
            only_files=app.type == STATIC,
            site_root=app.root,
            frontend=app.frontend or None,
        )
        try:
            status = userfiles.status(root)
        except OSError:
            return Withheld()  # nothing is served either
        is_foreign = os.geteuid() == 0 != status.st_uid and app.user is None
        account = owner_of(status) if is_foreign else find_account(app.user, app.group)
        return (await self.analyse(request, account)).serving.hosting.withheld

    def store(self, name: str, release: str, start: StartScript, facts: Facts) -> None:
        path = Path(release_directory(self._apps, name, release) + FACTS)
        with suppress(OSError):  # they can be found again
            replace_file(path, msgspec.json.encode(_Stored(ood.__version__, start, facts)))


def _start(app: App) -> StartScript:
    return StartScript(app.script or "", app.interpreter)


def _version(app: App) -> object:
    times = []
    for name in (*OFTEN_EDITED, app.script or "") if app.release is None else ():
        with suppress(OSError):
            times.append(userfiles.status(os.path.join(app.cwd, name)).st_mtime_ns)
    return app.release or app.cwd, _start(app), app.source_analysis, app.user, app.group, times
