"""Detects, installs and builds the project of a release, and prepares it to serve."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from msgspec import structs

from ood.common import userfiles
from ood.common.background import InThread
from ood.deploy.releases.installing import OLD_OPENSSL, Installation
from ood.deploy.releases.managers import on_machine
from ood.deploy.releases.ownapi import API, ApiAddress
from ood.deploy.releases.releasecommands import ReleaseCommands
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tables import listed
from ood.detect import detection
from ood.detect.building import appjson, backends
from ood.detect.building.examples import (
    other_programs,
    package_elsewhere,
    required_settings,
    settings_to_copy,
    uncopied_modules,
)
from ood.detect.building.frontends import (
    LOOPBACK,
    api_variables,
    built_beside,
    missing_static_directory,
)
from ood.detect.building.lettercase import corrected_imports
from ood.detect.building.managers import LOCK_FILES
from ood.detect.building.planning import DIRECTORY, STAYS
from ood.detect.building.serving import exists, prunable
from ood.detect.building.startquestion import SCRIPT
from ood.detect.core.plan import Build, BuildPlan, Copy, Question, Result, Server, Site
from ood.detect.core.project import PACKAGE, BrokenPackageError, Project
from ood.detect.directory import Directory
from ood.detect.inplace import is_worker, saving
from ood.detect.runtime.saving import NO_OVERLAP_NOTE
from ood.detect.source.imports import hashes_with_md4
from ood.detect.variables.names import absent_files
from ood.errors import QuestionError, ReleaseError
from ood.model.apptypes import STATIC, WORKER
from ood.model.document import FOUND, App, to_plain
from ood.model.release import Order
from ood.model.schema.apptypes import UNSUPPORTED_KEYS
from ood.system.command import NodeRuntime

TO_OWN_API = (
    f"grep -rlZE '{LOOPBACK}' --include='*.js' --include='*.mjs' --include='*.html' -- \"$1\" | "
    f"xargs -0 -r sed -i -E 's#{LOOPBACK}##g'"
)
"""Removes the address of the developer's machine from URLs in a built front end.

Otherwise visitors' browsers would look for the API on their own machines.
"""
COPY_SECONDS_MAX = 300.0
"""Timeout for copying files beside a server."""


@dataclass(frozen=True)
class Detected:
    """The detected type of a release.

    :ivar settings: settings that make the app serve it.
    :ivar notes: descriptions of them for the user.
    """

    settings: Mapping[str, Any] = field(default_factory=dict)
    notes: tuple[str, ...] = ()


class ProjectBuild:
    """Prepares the sources of a release to serve.

    :param files: the sources, without files that ood has added.
    :param config: settings from the site's own file.
    :param commands: None if no release command is to run.
    """

    def __init__(
        self,
        steps: Steps,
        runtime: NodeRuntime,
        app: App,
        order: Order,
        files: Directory,
        *,
        config: Mapping[str, Any],
        commands: ReleaseCommands | None,
    ) -> None:
        self._commands = commands
        self._front = Detected()
        self._steps = steps
        self._runtime = runtime
        self._app = app
        self._order = order
        self._files = files
        self._only_files = app.type == STATIC and _by_hand(app, "type")
        self._for_visitors = bool({*to_plain(app), *config} & UNSUPPORTED_KEYS[WORKER])
        self._script = order.script or app.script
        self._settled = _is_settled(app, order)
        self._answers = _answers(app, order)
        self._api = ApiAddress.read(self._answers[API]) if API in self._answers else None
        self._installation = Installation(steps, runtime, files, self._plan, self._builds)
        self._to_prune: BuildPlan | None = None

    async def make_ready(self) -> Detected:
        """Install and build the project; return the settings that serve it.

        :raises QuestionError: the user has to decide something.
        :raises ReleaseError: a command failed, or nothing in it can serve.
        """
        plan = self._plan()
        if plan.frontend:
            self._front = await self._make_frontend(plan)
        found = await self._make_ready_with_api(plan) if self._api else await self._make_ready(plan)
        if not self._settled and found.settings.get("type") != STATIC:
            front = self._front
            found = Detected({**found.settings, **front.settings}, (*front.notes, *found.notes))
        found = Detected(found.settings, (*self._installation.warnings, *found.notes))
        if self._settled:
            return found
        project = Project(self._files, plan.directory)
        name, source = self._steps.context.env["OOD_APP"], self._order.source or self._app.cwd
        urls = self._commands.urls if self._commands else {}
        hints = [
            *other_programs(project, name, source, urls, self._answers.get(SCRIPT)),
            *appjson.left_out(project, name, source),
        ]
        hints += settings_to_copy(project, name) if self._app.release is None else ()
        found = Detected(found.settings, (*found.notes, *hints))
        path = appjson.health_path(project)
        if not path or found.settings.get("type") in (STATIC, WORKER):
            return found
        return Detected({**found.settings, "healthPath": path}, found.notes)

    async def _make_frontend(self, plan: BuildPlan) -> Detected:
        """Prepare a server's front end, which is installed and built separately."""
        if self._settled:
            return Detected()
        self._for_visitors, directory = True, plan.frontend
        pages = Project(self._files, "" if directory == "." else directory)
        app = structs.replace(self._app, type=STATIC, script=None, directory="", origins={})
        order = structs.replace(
            self._order, answers={DIRECTORY: directory}, script=None, build=False
        )
        site = ProjectBuild(
            self._steps, self._runtime, app, order, self._files, config={}, commands=None
        )
        outside, self._steps.context = (
            self._steps.context,
            self._steps.context.with_variables(api_variables(pages, self._steps.context.env)),
        )
        found = await site._make_ready(site._plan())
        self._steps.context = outside
        path = os.path.normpath(os.path.join(directory, found.settings.get("root", "")))
        has_rules = self._app.routes or self._app.rewrites
        strips = not has_rules and backends.strips_prefix(
            pages, Project(self._files, plan.directory)
        )
        settings = {"rewrites": {f"{backends.API}/*": "/*"}} if strips else {}
        return await self._with_pages(Detected(settings, site._installation.warnings), path)

    async def _hand_to_server(self, front: Detected, plan: BuildPlan, script: str) -> Detected:
        """Copy a built front end to the directory that the server serves it from."""
        server = Project(self._files, plan.directory)
        pages = front.settings.get("frontend") or built_beside(Project(self._files), server)
        destination, sends_all = (
            missing_static_directory(server, Server(script)) if pages else ("", False)
        )
        if destination:
            await self._copy("", Copy(pages, destination))
        others = {key: value for key, value in front.settings.items() if key != "frontend"}
        return Detected(others, front.notes) if sends_all else front

    async def _with_pages(self, found: Detected, path: str) -> Detected:
        """Add built pages that ood serves in front of a server."""
        self._steps.begin("pointing the front end at this site's API")
        await self._steps.run(("sh", "-c", TO_OWN_API, "sh", path), COPY_SECONDS_MAX)
        notes = (*found.notes, f"front end: the files in {path}")
        return Detected({**found.settings, "frontend": path}, notes)

    async def _make_ready_with_api(self, plan: BuildPlan) -> Detected:
        """Prepare a server-rendered front end that calls its own site's API."""
        assert self._api is not None
        project, variables = Project(self._files, plan.directory), self._steps.context.env
        env = self._api.variables_of_workers(project, variables)
        for name, text in self._api.files(project).items():
            self._steps.write(os.path.join(plan.directory, name), text)
        self._steps.context = self._steps.context.with_variables(
            self._api.variables(project, variables)
        )
        asked = detection.plan(self._files).question
        routes = {path: route.app for path, route in self._app.routes.items()}
        site, name = asked.site if asked else None, variables["OOD_APP"]
        notes = [*backends.route_warnings(site, project, name, routes)] if site else []
        found = await self._make_ready(plan)
        found = Detected(found.settings, (*found.notes, *notes))
        if found.settings.get("type") == STATIC:
            return found
        return Detected(
            {**found.settings, "env": {**env, **found.settings.get("env", {})}}, found.notes
        )

    def _with_settings(self, found: Detected, directory: str, script: str) -> Detected:
        """Copy example settings without which the program can't start."""
        project, app = Project(self._files, directory), self._steps.context.env["OOD_APP"]
        for example, real in [*required_settings(project, script)]:
            is_known = real in self._app.shared
            if not is_known and self._app.release is not None:
                continue
            self._steps.write(os.path.join(directory, real), project.text(example))
            shared = [*found.settings.get("shared", ()), real]
            note = (
                f"its settings are a copy of {example}; to change them, edit {real} in the app's "
                f"directory (see ood status {shlex.quote(app)}), and run ood restart"
            )
            notes = found.notes if is_known else (*found.notes, note)
            found = Detected({**found.settings, "shared": shared}, notes)
        return found

    async def _with_old_hashes(self, found: Detected, project: Project) -> Detected:
        if not hashes_with_md4(project):
            return found
        try:  # Node 16 and older still have these hashes, and reject the option
            await self._steps.run(("node", OLD_OPENSSL, "--version"), COPY_SECONDS_MAX)
        except ReleaseError:
            return found
        options = [*found.settings.get("nodeArgs", ()), OLD_OPENSSL]
        return Detected({**found.settings, "nodeArgs": options}, found.notes)

    async def prune(self) -> None:
        if self._to_prune is not None:
            await self._installation.prune(self._to_prune)

    async def _write_files(self, plan: BuildPlan) -> None:
        """Add or replace the files that installation and build need."""
        for name, text in plan.files.items():
            self._steps.write(os.path.join(plan.directory, name), text)
        for name, text in plan.changed.items():
            path = os.path.join(plan.directory, name)
            await self._steps.run(("rm", "-f", "--", path), COPY_SECONDS_MAX)
            self._steps.write(path, text)
        for name in absent_files(Project(self._files, plan.directory)):
            self._steps.write(name, "")

    async def _make_ready(self, plan: BuildPlan) -> Detected:
        await self._write_files(plan)
        if plan.manager is not None:
            plan = await self._installation.run(plan)
            self._files = self._installation.files
            if self._api is not None:
                await self._api.rewrite(self._steps, plan.directory)
        elif self._order.build:
            raise _nothing_to_build()
        if self._settled:
            await self._installation.link_manager(plan)
            if self._prunable_settled(plan):
                self._to_prune = plan
            return Detected()
        result = self._migrating(self._result(plan))
        for copy in result.copies:
            await self._copy(result.directory, copy)
        if isinstance(result.serving, Server) and result.serving.command_line:
            text = f"#!/bin/sh\n{result.serving.command_line}\n"
            self._steps.write(os.path.join(result.directory, result.serving.script), text)
        found = Detected(result.settings(), (self._described(result),))
        if isinstance(result.serving, Server):
            found = self._with_settings(found, result.directory, result.serving.script)
            found = await self._with_old_hashes(found, Project(self._files, result.directory))
            # Before the release commands, for which uploads may be linked into that directory.
            self._front = await self._hand_to_server(self._front, plan, result.serving.script)
        await self._installation.link_manager(plan)
        if not isinstance(result.serving, Site):
            if pages := detection.pages_beside(self._files, result):
                self._for_visitors = True
                found = await self._with_pages(found, pages)
            if result.prune:
                self._to_prune = plan
            return self._as_worker(found) if self._is_worker(result) else self._alone(found, result)
        if plan.manager is not None:
            await self._remove_sources(plan, result.serving)
        return found

    # -- detection

    def _plan(self, files: Directory | None = None) -> BuildPlan:
        programs = on_machine(self._steps.context.env.get("PATH"))
        try:
            plan = detection.plan(files or self._files, self._answers, programs)
        except BrokenPackageError as error:
            raise ReleaseError(
                str(error), "correct it, or use another version: --ref TAG"
            ) from None
        if plan.question is not None:
            raise _asked(plan.question)
        if plan.lacking:
            hint = "install it for all users, and repeat the command"
            raise ReleaseError(f"it needs {plan.lacking}, which isn't installed", hint)
        if self._commands is not None and self._commands.need_tools(self._files, plan):
            return replace(plan, whole=True)
        return plan

    def _result(self, plan: BuildPlan) -> Result:
        result = detection.result(self._files, plan, self._answers, only_files=self._only_files)
        if self._installation.type_errors is not None and not isinstance(result, Result):
            raise self._installation.type_errors
        if isinstance(result, Question):
            raise _asked(result)
        if result is None and self._files.has("package.json"):
            reason = f"it is not a static site: {plan.title} must run on the server"
            raise ReleaseError(reason, self._add_anew())
        return result or Result("files", Site())

    def _migrating(self, result: Result) -> Result:
        if self._commands is None or not self._commands.migrates_at_start:
            return result
        return detection.with_migration(self._files, result)

    def _described(self, result: Result) -> str:
        """Describe the program or files that serve the release."""
        program = self._app.interpreter
        if isinstance(result.serving, Server) and program != "node" and self._answers.get(SCRIPT):
            return replace(result.serving, interpreter=program).command()
        return f"{result.title}: {result.serving.command()}"

    def _is_worker(self, result: Result) -> bool:
        """Whether the program certainly opens no port, and no setting implies visitors."""
        settings = result.settings()
        return not self._for_visitors and is_worker(self._files, settings, result.directory)

    def _as_worker(self, found: Detected) -> Detected:
        command = f"ood config -a {shlex.quote(self._steps.context.env['OOD_APP'])} -s type node"
        note = f"it opens no port, so it is a worker; if it does: {command}"
        return Detected({**found.settings, "type": WORKER}, (*found.notes, note))

    def _alone(self, found: Detected, result: Result) -> Detected:
        """Disable overlapping workers for an app that saves its data from memory."""
        saved = saving(self._files, found.settings, result.directory)
        if saved is None:
            return found
        settings = {**found.settings, "overlap": False}
        if saved.files:
            settings["shared"] = [*found.settings.get("shared", ()), *saved.files]
        return Detected(settings, (*found.notes, NO_OVERLAP_NOTE))

    def _add_anew(self) -> str:
        """Return the command that runs the sources instead of serving them as static files."""
        name = self._steps.context.env["OOD_APP"]
        quoted = shlex.quote(self._order.source or self._app.cwd)
        return f"to run it: ood delete {shlex.quote(name)} && ood init {shlex.quote(name)} {quoted}"

    # -- building

    def _builds(self, plan: BuildPlan) -> Sequence[Build]:
        """Return the build commands to run.

        :raises ReleaseError: the user wants a build, and there is none.
        """
        build = plan.build if self._is_to_be_built(plan) else ()
        if self._order.build and not build:
            raise _nothing_to_build()
        return build

    def _is_to_be_built(self, plan: BuildPlan) -> bool:
        """Whether to build: always, unless the user has chosen a program that exists."""
        if self._order.build or not self._settled or self._script is None:
            return True
        project = Project(self._files, plan.directory)
        if self._app.interpreter == "npm":
            return not detection.is_built(project)
        return not exists(project, Server(self._script))

    def _prunable_settled(self, plan: BuildPlan) -> bool:
        app = self._app
        server = Server(self._script or "", app.interpreter, node_args=app.node_args)
        return prunable(Project(self._files, plan.directory), server)

    async def _copy(self, directory: str, copy: Copy) -> None:
        """Copy files to the server that needs them."""
        base = Path(self._steps.context.target, directory)
        if not userfiles.exists(base / copy.source):
            return
        self._steps.begin(f"copying {copy.source} to the server")
        parent = os.path.dirname(copy.target) or "."
        await self._steps.run(("mkdir", "-p", "--", parent), COPY_SECONDS_MAX, directory=directory)
        command = ("cp", "-aT", "--", copy.source, copy.target)
        await self._steps.run(command, COPY_SECONDS_MAX, directory=directory)

    async def _remove_sources(self, plan: BuildPlan, site: Site) -> None:
        """Remove files that a static site doesn't need, including those that aren't public."""
        paths = {
            os.path.join(directory, "node_modules") for directory in (plan.base, plan.directory)
        }
        if not site.directory:
            paths |= {os.path.join(plan.directory, name) for name in (PACKAGE, *LOCK_FILES)}
        await self._steps.reuse.note_writes()
        await self._steps.run(("rm", "-rf", "--", *sorted(paths)), COPY_SECONDS_MAX)


def copy_package_file(files: Directory, steps: Steps) -> None:
    """Copy a package.json into place, as the app's own setup command would."""
    try:
        package = package_elsewhere(files)
    except BrokenPackageError as error:
        raise ReleaseError(str(error), "correct it") from None
    if package:
        steps.begin(f"using {package}")
        steps.write(PACKAGE, files.text(package) or "")


def copy_example_modules(project: Project, steps: Steps) -> list[str]:
    """Copy the examples of files that the sources import but lack; return notes about them."""
    copies = [*uncopied_modules(project)]
    for example, real in copies:
        steps.write(project.path(real), project.text(example))
    return [
        f"{real} is a copy of {example}; to change it, edit {example} in its sources"
        for example, real in copies
    ]


async def correct_imports(root: Project, steps: Steps, in_thread: InThread) -> list[str]:
    """Spell imports as their files are; return a note about that."""
    files: dict[str, str] = await in_thread(lambda: dict(corrected_imports(root)))
    for path, text in files.items():
        await steps.replace(path, text)
    return [f"corrected the case of file names in the imports of {listed([*files])}"] * bool(files)


def site_directories(files: Directory, app: App, order: Order) -> tuple[str, str]:
    """Return the directory where the site is installed, and the site's own, as far as the sources
    tell.

    :raises QuestionError: only the user can know it.
    """
    try:
        plan = detection.plan(files, _answers(app, order))
    except BrokenPackageError:
        return "", ""
    if plan.question is not None:
        raise _asked(plan.question)
    return plan.base, plan.directory


def _is_settled(app: App, order: Order) -> bool:
    """Whether the program is known, so that nothing has to be detected."""
    return app.source is None and app.type != STATIC and (order.script or app.script) is not None


def _answers(app: App, order: Order) -> dict[str, str]:
    """Return the user's earlier and present answers to questions about the sources."""
    answers, script = dict(order.answers), order.script or app.script
    if _is_settled(app, order) or (app.directory and _by_hand(app, "directory")):
        answers.setdefault(DIRECTORY, app.directory or ".")
    if script is not None and _by_hand(app, "script"):
        answers.setdefault(SCRIPT, script)
    if SCRIPT in answers or app.type == STATIC:
        answers[STAYS] = "yes"
    return answers


def _by_hand(app: App, key: str) -> bool:
    """Whether the user set ``key``; a detected value may change with the next release."""
    return app.origins.get(key) != FOUND


def _asked(question: Question) -> QuestionError:
    return QuestionError(question.text, question.option, question.choices, question.site)


def _nothing_to_build() -> ReleaseError:
    hint = "deploy without --build, or add one"
    return ReleaseError("package.json has no script build", hint)
