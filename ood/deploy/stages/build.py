"""Edits, installs and builds the sources of a release."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from msgspec import structs

from ood.deploy.planning.advice import how_to_set
from ood.deploy.planning.build import (
    Job,
    check_buildable,
    check_inside,
    job_for,
    may_have_frontend,
    sources_plan,
    unknown_manager,
)
from ood.deploy.planning.ownapi import connection_for
from ood.deploy.planning.processes import other_commands
from ood.deploy.planning.request import is_settled, request_for
from ood.deploy.planning.serving import OLD_OPENSSL, Serving, built, can_wrap
from ood.deploy.planning.situation import Situation
from ood.deploy.releases import api_url_rewrite, pruning
from ood.deploy.releases.installing import Installation
from ood.deploy.releases.managers import npm_major, on_machine
from ood.deploy.releases.selfcontained import make_self_contained
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tools import Tools
from ood.deploy.stages.migration import Migration
from ood.detect.building.facts import (
    BUILD_COMMAND,
    Recipe,
    ServingFacts,
)
from ood.detect.building.managers import LOCK_FILES
from ood.detect.core.plan import Copy
from ood.detect.core.project import PACKAGE
from ood.detect.directory import Directory
from ood.detect.request import BUILT, Request, Start
from ood.errors import MissingProgramError, ReleaseError
from ood.model.plan import (
    Plan,
    merged,
)
from ood.system.command import NodeRuntime

FILES_SECONDS_MAX = 300.0
"""Timeout for copying or removing a build's files."""
FRONTEND = "frontend"
"""The name of a front end's entries."""


def sources_request(situation: Situation, steps: Steps) -> Request:
    return request_for(situation, steps.context.target, on_machine(steps.context.env.get("PATH")))


class Build:
    """:ivar found: the settings that serve the built release.
    :ivar facts: with those of the build's output, once there is some.
    """

    def __init__(self, tools: Tools, situation: Situation, steps: Steps) -> None:
        check_buildable(situation)
        self._tools, self._situation, self._steps = tools, situation, steps
        self._connection = connection_for(situation)
        self._serving = Serving(situation, situation.facts.build.expected)
        self._type_errors: ReleaseError | None = None
        self.notes: list[str] = []
        self.found: Mapping[str, Any] = {}
        self.facts = situation.facts

    def decide(self, *, needs_tools: bool) -> None:
        """:param needs_tools: whether the release command needs development dependencies."""
        situation, facts = self._situation, self.facts.build
        self._job = job_for(situation, facts.recipe, needs_tools=needs_tools)
        pages = facts.frontend
        self._frontend = job_for(situation, pages.recipe, name=FRONTEND) if pages else None
        self._advice = (
            [] if is_settled(situation) else [Plan(suggestions=tuple(other_commands(situation)))]
        )
        if (manager := facts.recipe.manager) and manager.name != "npm":  # that comes with Node
            self._advice.append(unknown_manager(situation, manager.name, manager.version))

    @property
    def plan(self) -> Plan:
        parts = (self._frontend, self._job, self._serving, self._connection)
        return merged(
            sources_plan(self._situation), *(part.plan for part in parts if part), *self._advice
        )

    async def edit(self) -> None:
        """Make the planned changes to the sources."""
        for edit in self.facts.build.edits:
            await self._write(edit.files)
        for path, text in self._connection.files.items():
            self._steps.write(path, text)

    async def _write(self, files: Mapping[str, str]) -> None:
        check_inside(*files)
        present = Directory(Path(self._steps.context.target), confined=True)
        for path, text in files.items():
            if present.has(path):
                await self._steps.replace(path, text)
            else:
                self._steps.write(path, text)

    async def run(
        self, runtime: NodeRuntime, hidden: Collection[str], migration: Migration
    ) -> None:
        """:param hidden: the files that ood has added."""
        situation, steps, connection = self._situation, self._steps, self._connection
        context, steps.context = steps.context, steps.context.with_variables(connection.build_env)
        if self._frontend is not None:
            await self._build_frontend(self._frontend, runtime)
            steps.context = context
        async with self._tools.analyzer.standing_by(context.target, context.account):
            self._job = await self._carry_out(self._job, runtime)
            if connection.address is not None:
                await api_url_rewrite.connect_server(
                    steps, self.facts.build.directory, connection.address
                )
            facts = await self._examine(hidden)

        before_start = (
            migration.before_start(self.facts) if can_wrap(situation, facts.server) else ""
        )
        self._serving = Serving(situation, facts, self.facts.runtime, before_start)
        await self._arrange(facts)
        await make_self_contained(steps, self._job.recipe.base, self._tools.in_thread)
        self.found = found = self._serving.settings
        if connection.env and facts.server:
            self.found = {**found, "env": {**connection.env, **found.get("env", {})}}
        if before_start:
            facts = structs.replace(facts, start=Start(found["script"], found["interpreter"]))
        build = structs.replace(self.facts.build, edits=())  # whole files, which nobody needs later
        self.facts = structs.replace(self.facts, build=build, serving=facts)

    async def _build_frontend(self, job: Job, runtime: NodeRuntime) -> None:
        try:
            self._frontend = await self._carry_out(job, runtime)
        except MissingProgramError:
            raise
        except ReleaseError as error:
            self._drop_frontend(error)
        await self._remove_packages(job.recipe)  # the server may install there, too

    def _drop_frontend(self, error: ReleaseError) -> None:
        """A front end is a guess, so its failure only stops the update of an app that has one."""
        if may_have_frontend(self._situation):
            raise error
        self._frontend = None
        self.notes.append(f"warning: deployed without its front end: {error.message}")
        self.notes += (*error.details, *map(str, error.remedies))

    async def _carry_out(self, job: Job, runtime: NodeRuntime) -> Job:
        """Return the job that has succeeded."""
        if job.recipe.manager is not None and job.recipe.manager.name == "npm":
            self._advice.append(unknown_manager(self._situation, "npm", str(npm_major(runtime))))
        installation = Installation(self._situation, self._steps, runtime, job)
        await installation.run()
        self.notes += installation.warnings
        self._type_errors = installation.type_errors or self._type_errors
        return installation.job

    async def _examine(self, hidden: Collection[str]) -> ServingFacts:
        """Analyse the build's output."""
        situation, steps, frontend = self._situation, self._steps, self._frontend
        request = structs.replace(
            sources_request(situation, steps),
            stage=BUILT,
            directory=self.facts.build.directory,
            base=self.facts.build.base,
            hidden=tuple(hidden),
            frontend=frontend.recipe.directory if frontend else None,
        )
        self.facts = self.facts.with_built(
            await self._tools.analyzer.analyse(request, steps.context.account)
        )
        facts = self.facts.serving
        if self._type_errors is not None and not (facts.server or facts.site):
            raise self._type_errors
        if frontend and facts.server and not (facts.pages or facts.handed_pages):
            reason = f"the build in {frontend.recipe.directory or '.'} produced no index.html"
            hint = how_to_set(situation, "to build it another way", BUILD_COMMAND, "COMMAND")
            self._drop_frontend(self._type_errors or ReleaseError(reason, hint))
        if facts.needs_md4:
            try:  # Node 16 and older still have that hash, and reject the option
                await steps.run(("node", OLD_OPENSSL, "--version"))
            except ReleaseError:
                facts = structs.replace(facts, needs_md4=False)
        return built(situation, facts)

    async def _arrange(self, facts: ServingFacts) -> None:
        """Put the built files where they are served from."""
        serving = self._serving
        if self._frontend is not None and serving.pages:
            await self._remove_manifests(self._frontend.recipe, serving.pages)
        if facts.site is not None:
            recipe = self._job.recipe
            await self._remove_packages(recipe)
            await self._remove_manifests(
                recipe, os.path.join(recipe.directory, facts.site.directory)
            )
        if serving.ports and serving.pages:
            await api_url_rewrite.connect_pages(self._steps, serving.pages, serving.ports)
        for copy in serving.copies:
            await self._copy(copy)
        await self._write(serving.files)

    async def _copy(self, copy: Copy) -> None:
        steps = self._steps
        files = Directory(Path(steps.context.target), confined=True)
        if files.has(copy.source) or files.has_directory(copy.source):
            steps.begin(f"copying {copy.source} to the back end")
            await steps.run(("mkdir", "-p", "--", os.path.dirname(copy.target) or "."))
            await steps.run(("cp", "-aT", "--", copy.source, copy.target), FILES_SECONDS_MAX)

    async def _remove_packages(self, recipe: Recipe) -> None:
        if recipe.manager is not None:
            await self._steps.reuse.note_writes()
            paths = {os.path.join(path, "node_modules") for path in (recipe.base, recipe.directory)}
            await self._steps.run(("rm", "-rf", "--", *sorted(paths)), FILES_SECONDS_MAX)

    async def _remove_manifests(self, recipe: Recipe, published: str) -> None:
        """Keep a package that is published as a whole from showing them."""
        if recipe.manager and os.path.normpath(published) == os.path.normpath(recipe.directory):
            await self._steps.run(("rm", "-f", PACKAGE, *LOCK_FILES), directory=recipe.directory)

    async def prune(self) -> None:
        """Remove the packages that only the build needs. After a migration, this mustn't fail."""
        recipe = self._job.recipe
        if self._job.prunes and self._serving.prunes and self._steps.reuse.has_tools(recipe.base):
            try:
                await pruning.prune(self._steps, recipe)
            except ReleaseError as error:
                self.notes.append(
                    f"warning: {error.message}; the release keeps its build dependencies"
                )
