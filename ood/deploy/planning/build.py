"""Decides how a release is edited, installed and built."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass
from shlex import quote
from typing import NamedTuple

from ood import actions
from ood.actions import RemedyAction
from ood.deploy.planning.advice import how_to_set
from ood.deploy.planning.request import declared_commands, keeps_build_output
from ood.deploy.planning.situation import Situation
from ood.detect.building.facts import (
    BUILD_COMMAND,
    DIRECTORY,
    INSTALL_COMMAND,
    START_COMMAND,
    BuildRecipe,
)
from ood.detect.building.managers import NEWEST_KNOWN, command_line, install_arguments
from ood.detect.core.plan import BuildCommand, Question
from ood.detect.core.project import PACKAGE
from ood.errors import QuestionError, ReleaseError, Remedy
from ood.model import plan
from ood.model.data.tables import abbreviate_names
from ood.model.plan import (
    BUILD,
    DECLARED,
    EDIT,
    INFERRED,
    INSTALL,
    SKIP,
    Plan,
    PlanEntry,
)
from ood.model.plan_findings import plan_advice, plan_step


class BuildTask(NamedTuple):
    """An install or build command, with the plan entry that describes it.

    If the command has no arguments, a shell runs the entry's value.
    """

    entry: PlanEntry
    command: BuildCommand


@dataclass(frozen=True)
class BuildJob:
    """The commands that install and build one package.

    :ivar install: None if it has nothing to install.
    :ivar prunes: whether its development dependencies may be removed afterwards.
    :ivar fallback: the job by another lock file, in case this one's is outdated.
    """

    recipe: BuildRecipe
    install: BuildTask | None
    builds: tuple[BuildTask, ...]
    prunes: bool
    fallback: BuildJob | None

    @property
    def tasks(self) -> tuple[BuildTask, ...]:
        return (self.install, *self.builds) if self.install else self.builds

    @property
    def plan(self) -> Plan:
        return Plan(entries=tuple(task.entry for task in self.tasks))


def check_buildable(situation: Situation) -> None:
    """Check that the source analysis has found everything that the build needs.

    :raises QuestionError: only the administrator can choose the app's directory.
    :raises ReleaseError: a program or the build script is missing, or a path leaves the release.
    """
    facts = situation.facts.build
    if facts.question is not None:
        raise question_error(facts.question)
    if facts.lacking and START_COMMAND not in situation.commands:
        hint = "install it for all users, and repeat the command"
        raise ReleaseError(f"the app needs {facts.lacking}, which isn't installed", hint)
    if (
        situation.order.build
        and not facts.recipe.builds
        and BUILD_COMMAND not in situation.commands
    ):
        remedies = (
            "deploy without the build script (leave out --build)",
            how_to_set(situation, "to set a build command", BUILD_COMMAND, "COMMAND"),
        )
        raise ReleaseError("package.json has no build script", remedies)
    check_inside_release(facts.directory, facts.base, facts.command_directory)


def check_inside_release(*paths: str) -> None:
    """Raise :class:`ReleaseError` if a path leads outside the release.

    Paths from the source analysis are as untrusted as the project itself.
    """
    for path in paths:
        if "\0" in path or posixpath.normpath(path).partition("/")[0] in {"", ".."}:
            raise ReleaseError(f"{path!r} is outside the app's source code", "use a path inside it")


def question_error(question: Question) -> QuestionError:
    """Convert an open question of the source analysis to the error that asks the user."""
    return QuestionError(question.text, question.option, question.choices, question.site)


def plan_build_job(
    situation: Situation, recipe: BuildRecipe, *, needs_tools: bool = False, name: str = ""
) -> BuildJob:
    """Choose a package's install and build commands; settings override detected ones.

    :param needs_tools: whether the release command needs development dependencies.
    :param name: tells the entries of a front end from the app's own.
    """
    check_inside_release(
        recipe.directory, recipe.base, *(build.directory for build in recipe.builds)
    )
    facts, manager = situation.facts.build, recipe.manager
    is_declared = bool(
        declared_commands(situation).keys() & {INSTALL_COMMAND, BUILD_COMMAND, START_COMMAND}
    )
    keeps_tools = is_declared or bool(situation.app.checkout)  # its owner's scripts may need them
    builds = tuple(_builds(situation, recipe, name))
    whole = bool(builds) or recipe.whole or needs_tools or keeps_tools
    directory = facts.base if facts.command_directory else ""
    is_apart = name and recipe.base != directory
    install = None if is_apart else _declared(situation, INSTALL, INSTALL_COMMAND, directory)
    if install is None and manager is not None:
        arguments, lock = install_arguments(manager, whole=whole), manager.because
        command = BuildCommand(arguments, recipe.base, evidence=posixpath.join(recipe.base, lock))
        install = _detected(situation, recipe, command, INSTALL, name)
    other = recipe.fallback
    fallback = (
        plan_build_job(situation, other, needs_tools=needs_tools, name=name) if other else None
    )
    return BuildJob(recipe, install, builds, bool(manager) and whole and not keeps_tools, fallback)


def _builds(situation: Situation, recipe: BuildRecipe, name: str) -> Iterator[BuildTask]:
    facts = situation.facts.build
    if task := _declared(situation, BUILD, BUILD_COMMAND, facts.command_directory):
        yield task
    elif situation.order.build or not (keeps_build_output(situation) and facts.is_built):
        for number, build in enumerate(recipe.builds, 1):
            own = f"{name} {number}".strip() if len(recipe.builds) > 1 else name
            yield _detected(situation, recipe, build, BUILD, own)


def _declared(situation: Situation, kind: str, key: str, directory: str) -> BuildTask | None:
    if (own := situation.declared(key)) is None:
        return None
    entry = PlanEntry(
        kind=kind, value=own.value, basis=DECLARED, evidence=own.evidence, setting=key
    )
    return BuildTask(entry, BuildCommand((), directory))


def _detected(
    situation: Situation, recipe: BuildRecipe, command: BuildCommand, kind: str, name: str
) -> BuildTask:
    """Return the task for a detected command, spelled as its setting would be."""
    assert recipe.manager is not None
    facts, arguments = situation.facts.build, command.arguments
    home = facts.base if kind == INSTALL and facts.command_directory else facts.command_directory
    line, path = (
        command_line(recipe.manager, arguments),
        posixpath.relpath(f"/{command.directory}", f"/{home}"),
    )
    manifest = posixpath.normpath(posixpath.join(command.directory, PACKAGE))
    script = f', "{arguments[-1]}"' if arguments[:-1] == ("run",) else ""
    entry = PlanEntry(
        kind=kind,
        name=name,
        value=line if path == "." else f"cd {quote(path)} && {line}",
        basis=INFERRED if command.is_inferred else DECLARED,
        evidence=command.evidence or manifest + script,
        setting=INSTALL_COMMAND if kind == INSTALL and not name else BUILD_COMMAND,
    )
    return BuildTask(entry, command)


def edit_entry(name: str, value: str, evidence: str, basis: str = INFERRED) -> PlanEntry:
    """Return the plan entry for an edit that ood makes to a release's files."""
    return PlanEntry(
        kind=EDIT, name=name, value=value, basis=basis, evidence=evidence, setting=SKIP
    )


def sources_plan(situation: Situation) -> Plan:
    """Return the plan entries for the app's directory and for edits before installation."""
    facts, own = situation.facts.build, situation.declared(DIRECTORY)
    entries = [
        edit_entry(
            edit.name,
            f"{edit.summary} {abbreviate_names([*edit.files])}",
            edit.evidence,
            edit.basis,
        )
        for edit in facts.edits
    ]
    if facts.directory:
        chosen = own.evidence if own else "--directory" * (DIRECTORY in situation.order.answers)
        entries.append(
            PlanEntry(
                kind=plan.DIRECTORY,
                value=facts.directory,
                basis=DECLARED if chosen else INFERRED,
                evidence=chosen or f"{facts.directory}/{PACKAGE}",
                setting=DIRECTORY,
            )
        )
    return Plan(entries=tuple(entries))


def unknown_manager_advice(situation: Situation, name: str, version: str) -> Plan:
    """Suggest setting ``installCommand`` if a package manager is newer than ood knows."""
    major = re.match(r"[0-9]{1,9}", version)
    if (
        not major
        or int(major[0]) <= NEWEST_KNOWN.get(name, 0)
        or INSTALL_COMMAND in situation.commands
    ):
        return Plan()
    known = NEWEST_KNOWN.get(name)
    text = f"ood doesn't know {name} {major[0]}, and treats it like version {known}."
    return Plan(
        findings=(
            plan_advice(
                "unknown_package_manager",
                text,
                config_command(situation, INSTALL_COMMAND, "COMMAND"),
                subject=name,
            ),
        )
    )


def unwrapped_neon_step(situation: Situation) -> Plan:
    """Report that ood found no copy of Neon's driver to edit, as in a bundled artifact."""
    step = plan_step(
        "neon_driver",
        "Neon's driver can't reach the local PostgreSQL: node_modules has no copy to edit.",
        Remedy("have the developer use pg instead, then", actions.update(situation.name)),
        evidence=situation.facts.databases.neon,
    )
    return Plan(findings=(step,))


def config_command(situation: Situation, key: str, value: str) -> RemedyAction:
    """Return the action that changes a setting of the app."""
    return actions.configure(situation.name, {key: value})
