"""Gives a release its databases, before its build, which may already need them."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from msgspec import UNSET, structs

from ood.deploy.planning.databases import DatabaseDecision, ObservedDatabases, ProvidedDatabases
from ood.deploy.planning.situation import Situation
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.steps import StepRunner
from ood.detect.core.project import Project
from ood.detect.databases.advice import database_question, env_file_wins, local_logins
from ood.detect.directory import DiskFiles
from ood.detect.facts import Facts
from ood.detect.variables.facts import ENV_FILES
from ood.errors import MissingPackagesError, OodError
from ood.interfaces.data import IDatabases
from ood.model.data.engines import SQL, TITLES
from ood.model.logins import Login
from ood.model.plan import Plan
from ood.model.values.placeholders import DATA, DATABASE, database_port
from ood.net.listen import port_is_free
from ood.system.packages import can_install, install_alternative
from ood.text.dotenv import assignments


class DatabaseStage:
    """The deployment stage that creates an app's databases and sets their variables.

    :ivar provided: the databases that the release will have; valid after :meth:`decide`.
    """

    def __init__(self, deps: BuildDependencies, situation: Situation, steps: StepRunner) -> None:
        self._deps, self._situation, self._steps = deps, situation, steps
        self._dead: Collection[str] = ()
        self._disabled: Collection[str] = ()
        self.notes: list[str] = []
        self.provided, self.plan = ProvidedDatabases(), Plan()

    async def decide(self) -> None:
        """Plan the app's databases, without creating any.

        :raises QuestionError: the administrator can be asked whether to create a database.
        """
        situation, databases = self._situation, self._deps.databases
        if not situation.app.is_program:
            return
        if databases is not None:
            replaced = () if env_file_wins(situation.facts) else situation.engines
            engines = TITLES.keys() - {*replaced}
            self._dead = await engines_with_dead_logins(
                situation.facts, databases, situation.app.user, engines
            )
        if self._decide().asks:
            raise database_question(self.provided.missing)

    def _decide(self) -> DatabaseDecision:
        name, databases = self._situation.name, self._deps.databases
        known = databases.placeholders(name) if databases else {}
        observed = ObservedDatabases(
            dead=self._dead,
            ports={engine: database_port(known, engine) for engine in TITLES},
            logins=databases.of(name) if databases else (),
        )
        decision = DatabaseDecision(self._situation, observed)
        self.provided, self.plan = decision.provided, decision.plan
        self._disabled = decision.disabled
        return decision

    async def provision(self) -> None:
        situation, steps, databases = self._situation, self._steps, self._deps.databases
        if databases is not None and self.provided.new:
            for engine in self.provided.new:
                await self._create(databases, engine)
            self._decide()  # their ports are known now
        if self._disabled:
            await self._edit_env_files()
        own = self.provided.env
        given = {**own, **situation.app.env}
        env = {key: text for key, text in given.items() if key in own or DATABASE.search(text)}
        env |= {key: text for key, text in situation.configured.items() if DATA in text}
        resolved = self._deps.resolve_env(situation.name, situation.app, env)
        steps.context = steps.context.with_variables(resolved)

    async def _create(self, databases: IDatabases, engine: str) -> None:
        name, title = self._situation.name, databases.engine(engine).title
        clone_of, step = self._situation.app.clone_of, f"creating a database in {title}"
        self._steps.begin(step)
        try:
            login = await databases.provide(name, engine, clone_of=clone_of)
        except MissingPackagesError as error:
            is_by_admin = self._situation.is_first and not clone_of  # nobody else can add an app
            if not (is_by_admin and error.packages and can_install()):
                raise
            self._steps.begin(f"installing {title}")
            await install_alternative(error.packages)
            self._steps.begin(step)
            login = await databases.provide(name, engine)
        numbered = login.database.isdecimal()  # a server of its own, with numbered databases
        named = title if numbered else f"the database {login.database} in {title}"
        self.notes += (f"has {named}, which no other app can use", *databases.remarks(name, login))

    async def _edit_env_files(self) -> None:
        files = DiskFiles(Path(self._steps.context.target), inside_only=True)
        project = Project(files, self._situation.facts.build.directory)
        for file in ENV_FILES:
            text = project.text(file)
            if (edited := _commented_out(text, self._disabled)) != text:
                await self._steps.replace(project.path(file), edited)


def _commented_out(text: str, names: Collection[str]) -> str:
    found = (each for each in assignments(text) if each.name in names)
    numbers = {number for each in found for number in range(each.line, each.last_line + 1)}
    lines = enumerate(text.split("\n"), 1)
    return "\n".join(f"# set by ood: {line}" if at in numbers else line for at, line in lines)


async def engines_with_dead_logins(
    facts: Facts, databases: IDatabases, user: str | None, engines: Collection[str]
) -> set[str]:
    """Return the ``engines`` whose localhost credentials in the source code don't work here.

    :param user: the app's system user, who runs the client.
    """
    return {
        login.engine
        for login in local_logins(facts)
        if login.engine in engines
        if not await _works(structs.replace(login, system_user=user or UNSET), databases)
    }


async def _works(login: Login, databases: IDatabases) -> bool:
    """Whether credentials for a database on localhost seem to work.

    SQL credentials are tried, because the server at that port may belong to ood's other apps.
    """
    if port_is_free(login.port):
        return False
    try:
        if login.engine in SQL and login.user:
            await databases.engine(login.engine).check(login)
    except OodError as error:
        return isinstance(error, MissingPackagesError)  # no client, so no server of ood's
    return True
