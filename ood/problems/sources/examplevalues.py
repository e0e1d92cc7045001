"""Finds apps that have a switch or a command line from their examples as a variable."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from shlex import join, quote
from typing import NamedTuple

from ood.common.background import BackgroundService, InThread
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.databases.needs import SiteDatabases
from ood.detect.directory import Directory
from ood.detect.variables.names import is_plain_value
from ood.interfaces import IStore
from ood.model.document import FOUND, App, Document
from ood.model.problems import Trouble
from ood.model.release import release_directory

KIND = "variable"


class _Candidates(NamedTuple):
    """The variables that ood may have copied from the examples of a release."""

    release: Path
    directory: str
    variables: frozenset[tuple[str, str]]

    def unsafe(self) -> frozenset[tuple[str, str]]:
        project = Project(Directory(self.release, confined=True), self.directory)
        try:
            examples = SiteDatabases(project).example_values()
        except BrokenPackageError:
            return frozenset()
        return frozenset(pair for pair in self.variables if examples.is_unsafe(*pair))


class UnsafeVariables(BackgroundService):
    """Reads an app's sources in a thread, and again only for another release or other variables.

    :param apps: the directory with all apps' files.
    :param leads: whether this machine reports for an app.
    """

    def __init__(
        self, store: IStore, apps: Path, leads: Callable[[App], bool], in_thread: InThread
    ) -> None:
        super().__init__()
        self._store, self._apps = store, apps
        self._leads, self._in_thread = leads, in_thread
        self._document: Document | None = None
        self._candidates: dict[str, _Candidates] = {}
        self._unsafe: dict[_Candidates, frozenset[tuple[str, str]]] = {}
        self._is_reading = False

    def __call__(self) -> list[Trouble] | None:
        document = self._store.document
        if document is not self._document:
            self._document, self._candidates = document, dict(self._candidates_in(document))
        mine = {
            name: candidates
            for name, candidates in self._candidates.items()
            if self._leads(document.apps[name])
        }
        if not self._is_reading and self._unsafe.keys() != {*mine.values()}:
            self._is_reading = True
            self._background.run("checking the apps' variables", self._read([*mine.values()]))
        if self._is_reading:
            return None
        unsafe = {name: sorted(self._unsafe.get(found, ())) for name, found in mine.items()}
        return [_trouble(name, dict(pairs)) for name, pairs in unsafe.items() if pairs]

    def _candidates_in(self, document: Document) -> Iterator[tuple[str, _Candidates]]:
        for name, app in document.apps.items():
            variables = frozenset(
                (variable, value)
                for variable, value in app.env.items()
                if app.origins.get(f"env.{variable}") == FOUND and is_plain_value(variable, value)
            )
            if variables and app.running and app.release is not None:
                release = Path(release_directory(str(self._apps), name, app.release))
                yield name, _Candidates(release, app.directory, variables)

    async def _read(self, wanted: list[_Candidates]) -> None:
        self._unsafe = {key: self._unsafe[key] for key in wanted if key in self._unsafe}
        try:
            for candidates in (key for key in wanted if key not in self._unsafe):
                self._unsafe[candidates] = frozenset()  # a failure is logged, and not repeated
                self._unsafe[candidates] = await self._in_thread(candidates.unsafe)
        finally:
            self._is_reading = False


def _trouble(app: str, variables: dict[str, str]) -> Trouble:
    config = ("ood", "config", "-a", app)
    unset = (word for name in variables for word in ("--unset", f"env.{name}"))
    shown = join(f"{name}={value}" for name, value in variables.items())
    return Trouble(
        kind=KIND,
        subject=app,
        apps=(app,),
        cause=(
            f"{app} runs with {shown}, which ood copied from its example .env or README. A switch "
            "or a command from there can turn off logins or erase data. If the app needs a value, "
            f"or doesn't restart without it, set it yourself: ood env {quote(app)} NAME=VALUE. "
            "Remove the others."
        ),
        command=f"{join((*config, *unset))} && {join(('ood', 'restart', app))}",
    )
