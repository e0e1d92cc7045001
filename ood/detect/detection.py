"""Entry points of detection."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import cache
from zlib import crc32

from twisted.plugin import IPlugin
from zope.interface import classImplements

from ood.common import registry
from ood.detect import frameworks
from ood.detect.building import frontends, planning, serving, startquestion
from ood.detect.building.commands import APPLIED, COMMAND_FILE
from ood.detect.core.application import AnyApplication, Application
from ood.detect.core.framework import Framework
from ood.detect.core.plan import BuildPlan, Question, Result, Server, Site
from ood.detect.core.project import BrokenPackageError, Files, Project
from ood.detect.databases.needs import SiteDatabases
from ood.detect.interfaces import IDetector
from ood.detect.orms.tools import Sources, all_migrations
from ood.detect.schema.migrations import migration_at_start

classImplements(Framework, IPlugin, IDetector)
classImplements(Application, IPlugin, IDetector)
classImplements(AnyApplication, IPlugin, IDetector)


@cache
def detectors() -> tuple[IDetector, ...]:
    """Return all detectors, the most specific first.

    :raises PluginError: one can't be imported, or two have the same name.
    """
    found = registry.plugins(IDetector, frameworks)
    return tuple(sorted(found.values(), key=lambda one: (one.rank, one.name)))


def plan(
    files: Files, answers: Mapping[str, str] | None = None, programs: Collection[str] = ()
) -> BuildPlan:
    """Return how to install and build sources.

    :param answers: the user's answers, by the ``option`` of an earlier plan's question.
    :param programs: installed package managers.
    :raises BrokenPackageError: package.json can't be read.
    """
    return planning.plan(files, detectors(), answers or {}, programs)


def result(
    files: Files,
    made: BuildPlan,
    answers: Mapping[str, str] | None = None,
    *,
    only_files: bool = False,
) -> Result | Question | None:
    """Return how to serve the sources, once they are installed and built as planned.

    :param only_files: accept only static files; then there may be no result.
    :return: a question if the start script is unknown.
    """
    project = Project(files, made.directory)
    script = (answers or {}).get(startquestion.SCRIPT)
    if script:
        return serving.chosen(project, script, detectors())
    found = serving.results(project, detectors())
    if only_files:
        return next((one for one in found if isinstance(one.serving, Site)), None)
    return (
        next(found, None)
        or serving.by_program(project, detectors())
        or startquestion.which_start(files, made.directory)
    )


def with_migration(files: Files, found: Result) -> Result:
    """Return ``found`` with a start that first migrates the site's SQLite, if it needs that."""
    project, server = Project(files, found.directory), found.serving
    if not isinstance(server, Server) or server.interpreter not in {"node", "npm"}:
        return found
    command = migration_at_start(project, server.interpreter, server.script)
    has_placeholders = any("{" in one for one in server.args)
    if not command or has_placeholders or not SiteDatabases(project).is_in_files():
        return found
    # One worker at a time: tools refuse to wait for each other.
    step, start = f"flock {COMMAND_FILE} {command}", f"exec {replace(server, env={}).command()}"
    shell = replace(
        server,
        script=COMMAND_FILE,
        interpreter="sh",
        args=(),
        node_args=(),
        command_line=f"{step}{_unless_applied(project)} && {start}",
        summary=f"{step} && {start}",
        makes_database=True,
    )
    return replace(found, serving=shell, prune=False)


def _unless_applied(project: Project) -> str:
    """Return the shell code that lets a step fail once it has applied the same migrations.

    knex and Kysely refuse a database that a later release has migrated, as after a rollback or a
    failed update.
    """
    names = "\n".join(all_migrations(Sources(project))).encode(errors="replace")
    mark = f'"$HOME/{APPLIED}{crc32(names):08x}"'
    return f" && (touch {mark} || true) || test -e {mark}" if names else ""


def pages_beside(files: Files, found: Result) -> str:
    """Return the directory of pages that are built with a server but not served by it, if any."""
    if not isinstance(found.serving, Server):
        return ""
    return frontends.unserved_pages(Project(files, found.directory), found.serving, detectors())


def unshown_frontend(files: Files, directory: str) -> str:
    """Return the directory of a front end beside the server in ``directory``, if there is one."""
    try:
        return frontends.unshown_frontend(Project(files), Project(files, directory), detectors())
    except BrokenPackageError:
        return ""


def is_built(project: Project) -> bool:
    """Whether a framework's build result exists; true without a framework."""
    detector = serving.detector_of(project, detectors())
    return detector is None or next(detector.results(project), None) is not None
