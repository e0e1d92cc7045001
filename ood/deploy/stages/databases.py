"""Gives a release its databases."""

from __future__ import annotations

from collections.abc import (
    Sequence,
)
from pathlib import Path

from ood.deploy.planning.situation import Situation
from ood.deploy.releases.databases import Provided, Running, provide
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tools import Tools
from ood.detect.core.project import Project, texts
from ood.detect.databases.needs import SiteDatabases
from ood.detect.directory import Directory
from ood.model.placeholders import DATA, DATABASE
from ood.model.plan import Plan


class Databases:
    """:ivar provided: what the app has once they are provisioned."""

    def __init__(self, tools: Tools, situation: Situation, steps: Steps) -> None:
        self._tools, self._situation, self._steps = tools, situation, steps
        self.notes: Sequence[str] = ()
        self.provided = Provided()

    @property
    def plan(self) -> Plan:
        return Plan()

    async def decide(self) -> None:
        """Complete the plan with what only the database servers can tell."""

    async def provision(self) -> None:
        situation, steps, tools = self._situation, self._steps, self._tools
        name, app, record = situation.name, situation.app, situation.current
        directory = situation.facts.build.directory
        site = SiteDatabases(
            Project(Directory(Path(steps.context.target), confined=True), directory)
        )
        running = None
        if record is not None and situation.current_facts is not None:
            files = Directory(tools.files.directory(name, record.name), confined=True)
            running = Running(
                SiteDatabases(Project(files, directory)),
                texts(record.found.get("env")),
                record.unused_databases,
                record.missing_databases,
            )
        if not app.is_program:
            return
        if tools.databases is not None:
            self.provided = await provide(
                name,
                app,
                situation.order,
                site,
                steps,
                databases=tools.databases,
                configured=situation.configured,
                running=running,
                withheld=(),
            )
        found, self.notes = self.provided, self.provided.notes
        located = {key: text for key, text in situation.configured.items() if DATA in text}
        given = {**found.env, **app.env}
        logins = {
            key: text for key, text in given.items() if key in found.env or DATABASE.search(text)
        }
        steps.context = steps.context.with_variables(tools.resolved(name, app, logins | located))
