"""Reports data that an app wrote, and that a deployment has set aside."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from shlex import join

from twisted.internet.interfaces import IReactorTime

from ood.common.background import InThread
from ood.errors import Remedy, WorkerError
from ood.interfaces import IStore
from ood.model.document import App
from ood.model.monitoring.problems import Trouble
from ood.persistent_files.core.load_paths import is_configuration, is_script
from ood.persistent_files.release_tree import format_paths
from ood.persistent_files.set_aside import SetAsideFile, find_set_aside_data
from ood.problems.probe import PeriodicProbe

KIND = "set-aside"
LOOK_SECONDS = 10.0
"""Interval between checks. For most apps, a check is one lookup of a missing file."""
RESTORED_MAX = 3
"""Files that one command puts back, so that it stays readable. The next command has the rest."""


def set_aside_probe(
    clock: IReactorTime, directory: Path, store: IStore, in_thread: InThread
) -> PeriodicProbe:
    """Return the periodic check of the apps whose files are in ``directory``."""
    return PeriodicProbe(
        clock, LOOK_SECONDS, lambda: in_thread(set_aside_troubles, directory, store.document.apps)
    )


def set_aside_troubles(directory: Path, apps: Mapping[str, App]) -> list[Trouble]:
    troubles = []
    for name, app in apps.items():
        with suppress(WorkerError, FileNotFoundError):  # the app is being removed
            if files := [*find_set_aside_data(directory / name, app)]:
                troubles.append(_trouble(name, app, files))
    return troubles


def _trouble(name: str, app: App, files: Sequence[SetAsideFile]) -> Trouble:
    directory = files[-1].directory
    files = [file for file in files if file.directory == directory]
    run: tuple[str, ...] = ("ood", "run", name, "--")
    if not app.is_program:
        run = ("runuser", "-u", app.user, "--") if app.user else ()
    dismiss = join((*run, *_move(directory, f"{directory}.reviewed")))
    cause = (
        f"{name} no longer uses data that it wrote: {format_paths(file.name for file in files)}. "
        f"A deployment set it aside in {directory}."
    )
    if app.confine and any(is_script(file.name) or is_configuration(file.name) for file in files):
        cause += " If the app isn't meant to write such files, it may be compromised."
    movable = [file for file in files if file.target and file.name.isprintable()][:RESTORED_MAX]
    steps = [(*run, *step) for file in movable for step in _put_back(file)]
    remedies = [Remedy("copy what you need from there, then mark it as reviewed", dismiss)]
    if steps:
        if app.running:  # a worker would overwrite it from memory
            steps = [("ood", "stop", name), *steps, ("ood", "start", name)]
        names = format_paths(file.name for file in movable)
        text = f"put back {names}, keeping any replaced version in that directory"
        remedies.insert(0, Remedy(text, " && ".join(map(join, steps))))
    return Trouble(kind=KIND, subject=name, apps=(name,), cause=cause, remedies=tuple(remedies))


def _put_back(file: SetAsideFile) -> Iterator[tuple[str, ...]]:
    assert file.target is not None
    if file.is_taken:
        yield _move(file.target, f"{file.path}.replaced")
    else:
        yield "mkdir", "-p", str(file.target.parent)
    yield _move(file.path, str(file.target))


def _move(source: Path, target: str) -> tuple[str, ...]:
    return "mv", "-T", "--backup=numbered", str(source), target
