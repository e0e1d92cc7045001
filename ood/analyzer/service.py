"""Starts the analysis, and keeps its facts beside each release."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from ood import __version__
from ood.common.atomic import replace_file
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.detect.facts import Facts
from ood.detect.request import RUNNING, Request, Start
from ood.errors import OodError, ReleaseError
from ood.model.document import App
from ood.model.release import FACTS, release_directory
from ood.system.accounts import SystemUser, find
from ood.system.runner import Runner
from ood.system.subprograms import separate

PROGRAM = "ood.analyzer.program"
SECONDS_MAX = 60.0
"""Timeout of one analysis: twenty times that of a large project, for a busy machine."""
FACTS_BYTES_MAX = 4 << 20
"""Size of the facts, which the service decodes; a large project has a hundredth of that."""


class AnalysisError(ReleaseError):
    """The program has crashed, or exceeded a limit."""


class _Stored(msgspec.Struct, frozen=True):
    version: str
    start: Start
    facts: Facts


class Analyzer:
    """:param apps: the directory with all apps' files."""

    def __init__(self, runner: Runner, apps: Path) -> None:
        self._runner, self._apps = runner, str(apps)

    async def analyse(self, request: Request, account: SystemUser) -> Facts:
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

    async def _run(self, request: Request, account: SystemUser) -> Facts:
        with open(os.memfd_create("facts"), "w+b") as output:
            done = await self._runner.run(
                separate(PROGRAM, account),
                SYSTEM_ENVIRONMENT,
                seconds=SECONDS_MAX,
                stdin=msgspec.json.encode(request),
                stdout=output.fileno(),
            )
            data = os.pread(output.fileno(), FACTS_BYTES_MAX, 0)
        if done.fault:
            reason = ": ".join((f"the source analysis {done.fault}", *done.lines[-1:]))
            raise AnalysisError(reason, "", done.lines)
        try:
            answer: Facts | str = msgspec.json.decode(data, type=Facts | str)  # noqa: TID251 - bounded
        except msgspec.DecodeError as error:
            raise AnalysisError(f"the source analysis has an unusable result: {error}") from None
        if isinstance(answer, str):
            raise ReleaseError(answer, "correct it, or use another version: --ref TAG")
        return answer

    async def of(self, name: str, app: App) -> Facts:
        """Return the facts of an app as it runs; they are empty if its files can't be read."""
        start = Start(app.script or "", app.interpreter)
        root = release_directory(self._apps, name, app.release) if app.release else app.cwd
        if app.release is not None:
            with suppress(OSError, msgspec.DecodeError):
                stored = msgspec.json.decode(Path(root + FACTS).read_bytes(), type=_Stored)  # noqa: TID251 - ours
                if (stored.version, stored.start) == (__version__, start):
                    return stored.facts
        directory = app.directory if app.release else ""
        request = Request(
            stage=RUNNING,
            root=root,
            app=name,
            directory=directory,
            base=directory,
            reads_code=app.source_analysis is not False,
            start=start,
        )
        try:
            facts = await self.analyse(request, find(app.user, app.group))
        except OodError as error:
            return Facts(failure=error.message)
        if app.release is not None and os.path.isdir(root):
            self.store(name, app.release, start, facts)
        return facts

    def store(self, name: str, release: str, start: Start, facts: Facts) -> None:
        path = Path(release_directory(self._apps, name, release) + FACTS)
        with suppress(OSError):  # they can be found again
            replace_file(path, msgspec.json.encode(_Stored(__version__, start, facts)))
