"""Runs the release command."""

from __future__ import annotations

from collections.abc import (
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

from ood.deploy.planning.request import _answers
from ood.deploy.planning.situation import Situation
from ood.deploy.releases.databases import FILE, Provided
from ood.deploy.releases.releasecommands import ReleaseCommands
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tables import SiteTables
from ood.deploy.releases.tools import Tools
from ood.detect import detection
from ood.detect.building.commands import COMMAND_FILE
from ood.detect.building.managers import LIFECYCLE
from ood.detect.core.plan import Server
from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.detect.facts import Facts
from ood.detect.request import Start
from ood.detect.schema.buildmigrations import may_migrate
from ood.detect.schema.migrations import release_commands
from ood.model.plan import Plan
from ood.model.release import (
    Tables,
)


class Migration:
    """:ivar in_build: whether install or build scripts may change the app's data.
    :ivar is_due: whether there is anything to run.
    :ivar record: None until it is validated.
    """

    def __init__(self, tools: Tools, situation: Situation, steps: Steps) -> None:
        self._tools, self._situation, self._steps = tools, situation, steps
        self.notes: Sequence[str] = ()
        self.in_build = self.is_due = self.keeps_tools = False
        self.record: Tables | None = None

    @property
    def plan(self) -> Plan:
        return Plan()

    @property
    def needs_tools(self) -> bool:
        """Whether development dependencies must be installed."""
        return self._situation.facts.databases.sql_engine != ""

    def before_start(self, facts: Facts) -> str:
        """Return shell code that migrates the app's SQLite file, for ``CODE && exec SERVER``."""
        return ""

    async def decide(self, provided: Provided) -> None:
        """Complete the plan for the databases that the app will have."""

    async def provision(self, provided: Provided, env: Mapping[str, str]) -> None:
        """:param env: all variables that ood supplies."""
        situation, steps, tools = self._situation, self._steps, self._tools
        name, app, record, own = (
            situation.name,
            situation.app,
            situation.current,
            situation.configured,
        )
        migrates = provided.migrates or FILE in env.values()
        at_start = record is None or record.found.get("script") == COMMAND_FILE
        self._provided = provided = replace(
            provided, env=env, migrates=migrates, migrates_at_start=at_start and not migrates
        )
        wanted = None if provided.is_bypassed else provided.env
        self._tables = SiteTables(
            name,
            {**own, **app.env},
            wanted,
            tools.databases,
            record,
            is_added=situation.order.repeat,
        )
        self.notes = self._tables.notes
        own.pop("PATH", None)  # the commands need the release's programs
        current = (
            None
            if record is None
            else Directory(tools.files.directory(name, record.name), confined=True)
        )
        self.commands = ReleaseCommands(
            steps, provided, self._tables, tools.resolved(name, app, own), current
        )
        self._files = Directory(Path(steps.context.target), confined=True)
        self._build = plan = detection.plan(
            self._files,
            {**_answers(situation), "directory": situation.facts.build.directory or "."},
        )
        scripts = [
            (plan.base, LIFECYCLE),
            *(
                (one.directory, LIFECYCLE if one.arguments == ("install",) else one.arguments[-1:])
                for one in plan.build
            ),
        ]
        self._scripts = [
            (Project(self._files, place), names)
            for place, names in scripts
            if may_migrate(Project(self._files, place), names)
        ]
        self.in_build = bool(self._scripts)

    def watching_build(self) -> AbstractAsyncContextManager[None]:
        return self.commands.in_build(*self._scripts[-1]) if self.in_build else nullcontext()

    async def validate(self, facts: Facts, found: Mapping[str, Any]) -> None:
        """:param facts: with those of the build's output.
        :param found: the settings that serve the release.
        """
        self._start, self._found = facts.serving.start or Start(), found
        self.is_due = self._provided.migrates or bool(
            release_commands(Project(self._files, self._build.directory))
        )
        if not self.is_due:
            await self.run()

    async def run(self) -> None:
        start = Server(self._start.script, self._start.interpreter)
        await self.commands.run(self._files, self._build, (), self._found.get("env", {}), start)
        self.record, self.keeps_tools = self._tables.record, self.commands.keeps_tools
