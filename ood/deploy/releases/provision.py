"""Gives a new release its databases and variables, on the basis of the site's earlier releases."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from ood.common.background import InThread, completed
from ood.deploy.releases.databases import Provided, Running, not_adopted, provide, provide_variables
from ood.deploy.releases.steps import Steps
from ood.detect.building.commands import COMMAND_FILE
from ood.detect.core.project import Files, Project, texts
from ood.detect.databases.needs import SiteDatabases
from ood.interfaces.data import IDatabases
from ood.model.document import App
from ood.model.placeholders import DATA, DATABASE, with_databases
from ood.model.release import Order, Release, placed


class Provision:
    """:param apps: the directory with all apps' files.
    :param databases: databases of all sites; None disables them.
    """

    def __init__(
        self, apps: Path, name: str, app: App, databases: IDatabases | None, in_thread: InThread
    ) -> None:
        self._apps, self._name, self._app = apps, name, app
        self._databases = databases
        self._in_thread = in_thread

    async def provide(
        self,
        order: Order,
        project: Project,
        steps: Steps,
        *,
        configured: Mapping[str, str],
        records: Sequence[Release],
        current: Files | None,
    ) -> Provided:
        """Create what the release needs, and pass the variables for that to its commands.

        :param configured: the variables that only the site's own file sets.
        :param records: the site's releases, newest first.
        :param current: the files of the release that it has so far.
        """
        app, running = self._app, None
        if not app.is_program:
            return Provided()
        record = next((record for record in records if record.current), None)
        before = record.found if record else {}
        last = (record.found for record in records if "env" in record.found)
        earlier = next(last, {}) if app.release is None else before
        if current is not None and current.names(""):
            so_far = await self._examined(Project(current, project.directory))
            unused = record.unused_databases if record else ()
            missing = record.missing_databases if record else ()
            running = Running(so_far, texts(before.get("env")), unused, missing)
        site = await self._examined(project)
        variables = earlier.get("env", {})
        oldest_first = (texts(each.found.get("env")) for each in reversed(records))
        recorded = {key: value for env in oldest_first for key, value in env.items()}
        examples = await completed(self._in_thread(site.example_values))
        own = await provide_variables(
            app,
            variables,
            site,
            steps,
            self._filled,
            running=running,
            recorded=recorded,
            examples=examples,
        )
        withheld = examples.offered.keys() - {*examples.adopted, *own.env, *app.env, *configured}
        advice = not_adopted(self._name, withheld) if app.release is None else ()
        found = Provided()
        if self._databases is not None:
            found = await provide(
                self._name,
                app,
                order,
                site,
                steps,
                databases=self._databases,
                configured=configured,
                running=running,
                withheld=withheld,
            )
        located = {key: text for key, text in configured.items() if DATA in text}
        given = {**found.env, **app.env}
        logins = {
            key: text for key, text in given.items() if key in found.env or DATABASE.search(text)
        }
        steps.context = steps.context.with_variables(self.resolved(logins | located))
        migrates = own.migrates or found.migrates
        # A site that has done without it may have been set up by hand.
        at_start = app.release is None or before.get("script") == COMMAND_FILE
        return replace(
            found,
            env={**own.env, **found.env},
            notes=(*own.notes, *advice, *found.notes),
            migrates=migrates,
            migrates_at_start=at_start and not migrates,
        )

    async def _examined(self, project: Project) -> SiteDatabases:
        site: SiteDatabases = await completed(self._in_thread(SiteDatabases.examined, project))
        return site

    def resolved(self, env: Mapping[str, str]) -> Mapping[str, str]:
        """Replace the placeholders in ``env`` as for a worker, for the present databases."""
        databases, own = self._databases, self._filled(env)
        return own if databases is None else with_databases(own, databases.placeholders(self._name))

    def _filled(self, env: Mapping[str, str]) -> Mapping[str, str]:
        """Replace the placeholders in ``env`` as for a worker, except those of databases.

        Variables that a user has removed are left out.
        """
        filled = placed(str(self._apps), self._name, structs.replace(self._app, env=env)).env
        return {key: filled[key] for key in env if not self._app.is_removed(f"env.{key}")}
