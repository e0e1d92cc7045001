"""Edits, installs and builds the sources of a release."""

from __future__ import annotations

from collections.abc import (
    Collection,
    Mapping,
    Sequence,
)
from pathlib import Path
from typing import Any

from msgspec import structs

from ood.deploy.planning.situation import Situation
from ood.deploy.releases.managers import on_machine
from ood.deploy.releases.npm import add_packages
from ood.deploy.releases.project import (
    ProjectBuild,
    _answers,
    _is_settled,
    copy_example_modules,
    copy_package_file,
    correct_imports,
    site_directories,
)
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tools import Tools
from ood.deploy.stages.migration import Migration
from ood.detect.core.plugins import plugin_settings
from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.detect.request import BUILT, SOURCES, Request, Start
from ood.model.plan import Plan
from ood.system.command import NodeRuntime


def request_for(situation: Situation, steps: Steps) -> Request:
    """Return the request to analyse the fetched sources."""
    return Request(
        stage=SOURCES,
        root=steps.context.target,
        app=situation.name,
        reads_code=situation.infers,
        answers=_answers(situation.app, situation.order),
        programs=tuple(on_machine(steps.context.env.get("PATH"))),
        commands=situation.commands,
        skipped=situation.skipped,
    )


class Build:
    """:ivar found: the settings that serve the built release.
    :ivar facts: with those of the build's output, once there is some.
    """

    def __init__(self, tools: Tools, situation: Situation, steps: Steps) -> None:
        self._tools, self._situation, self._steps = tools, situation, steps
        self.notes: Sequence[str] = ()
        self.found: Mapping[str, Any] = {}
        self.facts = situation.facts
        site_directories(
            Directory(Path(steps.context.target), confined=True), situation.app, situation.order
        )

    @property
    def plan(self) -> Plan:
        return Plan()

    async def edit(self) -> None:
        """Make the planned changes to the sources."""
        steps, directory = self._steps, self.facts.build.directory
        files = Directory(Path(steps.context.target), confined=True)
        copy_package_file(files, steps)
        await add_packages(steps, directory, self._situation.app.extra_packages)
        copied = copy_example_modules(Project(files, directory), steps)
        self.notes = copied + await correct_imports(Project(files), steps, self._tools.in_thread)

    async def run(
        self, runtime: NodeRuntime, hidden: Collection[str], migration: Migration
    ) -> None:
        """:param hidden: the files that ood has added."""
        situation, steps, place = self._situation, self._steps, self.facts.build
        app, order = situation.app, situation.order
        files = Directory(Path(steps.context.target), confined=True, hidden=hidden)
        paths = situation.current.found.get("shared", ()) if situation.current else ()
        self._project = ProjectBuild(
            steps,
            runtime,
            structs.replace(app, shared=(*app.shared, *paths)),
            order,
            files,
            config=situation.site.config,
            commands=migration.commands,
        )
        found = await self._project.make_ready()
        self.found = {**plugin_settings(Project(files, place.directory)), **found.settings}
        self.notes = (*found.notes, *self.notes)
        start = Start(self.found.get("script", ""), self.found.get("interpreter", "node"))
        if _is_settled(app, order):
            start = Start(order.script or app.script or "", app.interpreter)
        request = structs.replace(
            request_for(situation, steps),
            stage=BUILT,
            directory=place.directory,
            base=place.base,
            hidden=tuple(hidden),
            start=start,
        )
        built = await self._tools.analyzer.analyse(request, steps.context.account)
        self.facts = self.facts.with_built(built)

    async def prune(self) -> None:
        """Remove the packages that only the build needs."""
        await self._project.prune()
