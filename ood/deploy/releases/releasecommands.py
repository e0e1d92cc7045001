"""Runs the commands that prepare a site's data for a release: its own, or its migrations."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import (
    asynccontextmanager,
    contextmanager,
    suppress,
)
from shlex import join, quote

from ood.common.rights import check_rights
from ood.deploy.core.commanderrors import UNEXPLAINED, UNSET, PrintedError
from ood.deploy.releases import drizzle
from ood.deploy.releases.databases import FILE, Provided
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tables import THEN_REPEAT, SiteTables, listed
from ood.detect.core.plan import BuildPlan, Server
from ood.detect.core.project import BrokenPackageError, Files, Project
from ood.detect.core.scripts import expanded, needs_tools, start_command
from ood.detect.databases.loginadvice import refused_login
from ood.detect.databases.needs import SiteDatabases, advice
from ood.detect.databases.tls import refused_tls
from ood.detect.orms.tools import Sources, all_migrations, count_migrations, new_migrations
from ood.detect.schema.erasing import has_own_login
from ood.detect.schema.migrations import (
    Effect,
    SchemaStep,
    find_step,
    fixed_client_user,
    has_auth_tables,
    lacks_schema,
    namespace_step,
    release_commands,
    schema_step,
    seed_command,
    sessions_step,
    setup_for_file,
    start_migrates,
    step_for_file,
)
from ood.detect.schema.newcolumns import may_alter, new_tables, unadded_columns
from ood.detect.schema.pitfalls import (
    VARIABLES_SHOWN,
    creating_auth_tables,
    empties_tables,
    erasing_command,
)
from ood.detect.schema.sqlschema import Schema
from ood.detect.variables.names import unset_variables
from ood.detect.variables.passwords import file_variables
from ood.errors import ReleaseError
from ood.model.release import MIGRATING
from ood.system.command import OWN_PROGRAMS

VALIDATED = ("PORT", "HOST", "LOG_LEVEL")
"""Variables of a server that migrations need too, if they load its validated settings."""
UNUSED_PORT = "3000"
"""Passes for a port; a release command opens none."""


class ReleaseCommands:
    """They are the last step of a build that can fail, and may need its development dependencies.

    :param env: the variables of the site's own file, which the rest of the build doesn't get.
    :param current: the files of the release that the site has so far.
    :ivar keeps_tools: whether a command that is left to the user needs those, too.
    """

    def __init__(
        self,
        steps: Steps,
        databases: Provided,
        tables: SiteTables,
        env: Mapping[str, str],
        current: Files | None,
    ) -> None:
        self._env, self._current = env, current
        self._steps = steps
        self._databases = databases
        self._tables = tables
        self.migrates_at_start = databases.migrates_at_start
        self.urls = databases.urls
        self.keeps_tools = False

    def need_tools(self, files: Files, plan: BuildPlan) -> bool:
        """Whether development dependencies must be installed for the commands."""
        project = Project(files, plan.directory)
        if commands := release_commands(project):
            seed = seed_command(project) if self._tables.is_new and self._tables.engine else ""
            return needs_tools(project, "; ".join((*commands, seed)))
        at_start = self.migrates_at_start and SiteDatabases(project).is_in_files()
        if not self._databases.migrates and not at_start:
            return False
        owner, step = self._find_step(project, plan)
        if step is None:
            return False
        seed = seed_command(owner) if self._tables.is_new else ""
        return needs_tools(owner, f"{step.command}; {seed}", *step.files)

    def _find_step(self, project: Project, plan: BuildPlan) -> tuple[Project, SchemaStep | None]:
        tables = self._tables
        return find_step(project, plan.base, tables.engine, trusts_server=tables.trusts_server)

    @asynccontextmanager
    async def in_build(self, project: Project, scripts: Sequence[str]) -> AsyncIterator[None]:
        """Copy the site's data before build or install scripts that may change it."""
        await self._tables.look()
        async with self._tables.watched("a script of its build", with_types=False):
            yield
        sources = Sources(project)
        with suppress(BrokenPackageError):
            for script in (script for script in scripts if script in project.scripts):
                if empties_tables(sources, f"npm run {quote(script)}"):
                    self._tables.warn_of_erasing(f"its script {script}")

    async def run(
        self,
        files: Files,
        plan: BuildPlan,
        shared: Sequence[str],
        of_server: Mapping[str, str],
        start: Server,
    ) -> None:
        """:param shared: the paths that the program is known to write to.
        :param of_server: the variables that were detected for its start.
        :param start: its script and interpreter.
        """
        project, tables = Project(files, plan.directory), self._tables
        known = {*self._steps.context.env, *file_variables(project)}
        server = {"PORT": UNUSED_PORT, **of_server}
        lacking = {name: server[name] for name in VALIDATED if name in server and name not in known}
        self._env = {**lacking, **self._env}
        await tables.look()
        await drizzle.skip_confirmation(self._steps, project)
        await self._add_namespace(plan, project, shared)
        is_left_to_start = start_migrates(project, start.interpreter, start.script)
        if line := start_command(project, start.interpreter, start.script):
            tables.notes += erasing_command(
                Sources(project), self._steps.context.env["OOD_APP"], line
            )
        if commands := release_commands(project):
            await self._run(plan, project, {command: command for command in commands}, shared)
            if any(empties_tables(Sources(project), command) for command in commands):
                tables.warn_of_erasing("its release command")
            is_judged = is_left_to_start or tables.record.failure
            if tables.engine and tables.may_be_empty and not is_judged:
                if replaced := find_step(project, plan.base, tables.engine)[1]:
                    await tables.confirm_own(replaced, commands)
                elif lacks_schema(project):
                    await tables.warn_if_empty(Sources(project))
            if tables.is_new and tables.engine:
                self._offer_seed(plan, project, " ".join(commands))
        elif not is_left_to_start:
            await self._run_step(plan, project, shared)
        elif self.migrates_at_start and self._steps.context.is_first:
            step = schema_step(project)
            if step and step.unseeded and step.unseeded in project.text(start.script):
                tables.offer_seed(step.command)
        elif tables.is_new and tables.engine:
            self._offer_seed(plan, project, line, after_start=True)
        await self._check_columns(project, line)
        is_set_up = not (tables.record.failure or tables.record.lacks_schema or is_left_to_start)
        if tables.engine == "postgres" and (tables.may_be_empty or tables.dropped) and is_set_up:
            await self._add_sessions(plan, project, shared)
        if tables.engine and tables.is_new and is_set_up and has_auth_tables(Sources(project)):
            advice = creating_auth_tables(self._steps.context.env["OOD_APP"])
            tables.notes.append(f"Better Auth needs tables of its own. {advice}")

    async def _check_columns(self, project: Project, start: str) -> None:
        if self._current is None:
            return
        tables, env = self._tables, {**self._steps.context.env, **self._env}
        sources, current = Sources(project), Sources(Project(self._current, project.directory))
        if new := unadded_columns(sources, current, migrates=not tables.skips_migrations):
            is_open = (
                start
                or tables.skips_migrations
                or env.get("NODE_ENV", "production") != "production"
            )
            await tables.check_columns(new, is_certain=not (is_open or may_alter(sources)))
        command = (
            "" if tables.engine or start or release_commands(project) else setup_for_file(project)
        )
        if command and (added := new_tables(sources, current)):
            tables.notes.append(
                f"warning: this version may fail without its new tables: {listed(added)}"
            )
            tables.offer_setup(command)
            self.keeps_tools = self.keeps_tools or needs_tools(project, command)

    async def _add_namespace(
        self, plan: BuildPlan, project: Project, shared: Sequence[str]
    ) -> None:
        is_wanted = self._tables.engine == "postgres" and await self._tables.is_blank()
        if is_wanted and (step := namespace_step(project)):
            with suppress(
                ReleaseError
            ):  # it is a guess, and a user given by URL may lack the right
                await self._run(plan, project, {step.title: step.command}, shared, step)

    async def _add_sessions(self, plan: BuildPlan, project: Project, shared: Sequence[str]) -> None:
        """This comes last: other steps may refuse a database that has a table, or drop it."""
        step, tables = sessions_step(project), self._tables
        script = step.schema.script if step and step.schema else ""
        if step and (tables.may_be_empty or any(f'"{name}"' in script for name in tables.dropped)):
            await self._run(plan, project, {step.title: step.command}, shared, step)

    async def _run_step(self, plan: BuildPlan, project: Project, shared: Sequence[str]) -> None:
        """Set up the tables of a project that has no release commands of its own."""
        tables = self._tables
        if not self._databases.migrates:
            self._offer_setup(project)
            self._offer_adoption(plan, project)
            if self.migrates_at_start:  # but this release's start doesn't
                self._warn_of_unapplied(project)
            return
        owner, step = self._find_step(project, plan)
        if step is None:
            is_open = tables.engine and tables.may_be_empty
            if is_open and lacks_schema(project):
                await tables.warn_if_empty(Sources(project))
            elif is_open and schema_step(project, tables.engine, trusts_server=False):
                await tables.leave_to_server()
            elif self._steps.context.is_first:
                await self._fill_file(plan, project, shared)
            self._warn_of_unapplied(project)
            return
        is_new_file = self._steps.context.is_first and FILE in self._databases.env.values()
        if not step.title and has_own_login(owner, step.command):
            tables.bypass()
            is_new_file = False
        if not (is_new_file and step.effect is not Effect.UNKNOWN) and not await tables.admit(step):
            self.keeps_tools = tables.decline(step, _for_user(plan, owner, step.command))
            self._warn_of_unapplied(owner)
            return
        step = tables.without_seeds(step)
        await drizzle.skip_confirmation(self._steps, owner)
        try:
            titled = {step.title or step.command: step.command}
            output = await self._run(plan, owner, titled, shared, step)
        except ReleaseError as error:
            if not tables.tolerate(step, error):
                raise
            self.keeps_tools = True  # for an attempt by hand
            return
        if drizzle.has_given_up(owner, step.command, output):
            self._give_up(owner, step.command, output)
        elif await tables.confirm(step):
            self._offer_seed(plan, owner, expanded(owner, step.command))

    def _warn_of_unapplied(self, project: Project) -> None:
        if self._current is not None and not self._tables.is_new:
            current = Project(self._current, project.directory)
            self._tables.warn_of_unapplied(new_migrations(project, current))

    def _count_migrations(self, project: Project) -> tuple[int, int]:
        """Return the number of new migrations, and that of all."""
        total = count_migrations(all_migrations(Sources(project)))
        if self._current is None or self._tables.is_new:
            return total, total
        current = Project(self._current, project.directory)
        return count_migrations(new_migrations(project, current)), total

    def _give_up(self, project: Project, command: str, output: Sequence[str]) -> None:
        before = self._current and drizzle.schema_of(Project(self._current, project.directory))
        self._tables.give_up(command, output, is_changed=before != drizzle.schema_of(project))

    async def _fill_file(self, plan: BuildPlan, project: Project, shared: Sequence[str]) -> None:
        """Apply the project's SQL to the SQLite file that ood has chosen for a new site."""
        name = next((name for name, value in self._databases.env.items() if value == FILE), "")
        url = {**self._steps.context.env, **self._env}.get(name, "")
        step = (
            step_for_file(project, url.removeprefix("file:")) if url.startswith("file:/") else None
        )
        if step is None:
            return
        try:
            if await self._run(plan, project, {step.title: step.command}, shared, step):
                self._tables.notes.append(f"created its tables from {step.title}")
                self._tables.warn_of_accounts(step)
        except ReleaseError as error:
            cause = error.log[-1] if error.log else error.message
            self._tables.notes.append(f"warning: SQLite refuses the SQL of {step.title}: {cause}")

    def _offer_setup(self, project: Project) -> None:
        if not self._steps.context.is_first or not SiteDatabases(project).is_in_files():
            return
        if command := setup_for_file(project):
            self._tables.offer_setup(command)
            self.keeps_tools = needs_tools(project, command)

    def _offer_adoption(self, plan: BuildPlan, project: Project) -> None:
        for engine, variable in self._databases.foreign.items():
            if self._steps.context.is_first and (step := find_step(project, plan.base, engine)[1]):
                self._tables.offer_adoption(step, variable)

    def _offer_seed(
        self, plan: BuildPlan, project: Project, done: str, *, after_start: bool = False
    ) -> None:
        seed = seed_command(project)
        if seed and "seed" not in done:
            self._tables.offer_seed(_for_user(plan, project, seed), after_start=after_start)
            self.keeps_tools = "prisma" in seed or needs_tools(project, seed)

    async def _run(
        self,
        plan: BuildPlan,
        project: Project,
        commands: Mapping[str, str],
        shared: Sequence[str],
        step: SchemaStep | None = None,
    ) -> Sequence[str]:
        """Return the last lines of the last command.

        :param commands: by their titles.
        :param step: the one that they carry out, unless they are the project's own.
        """
        steps = self._steps
        target = steps.context.target
        steps.has_migrated = True
        places = dict.fromkeys((project.directory, plan.directory, plan.base))
        programs = (os.path.join(target, place, OWN_PROGRAMS) for place in places)
        steps.context = steps.context.with_program_directories(*programs)
        login = self._tables.login if step and step.title else {}
        env = {**self._env, **login, "HOME": steps.context.home}
        output: Sequence[str] = ()
        is_push = drizzle.pushes(project, commands.values())
        converts = is_push or project.uses("typeorm")
        try:
            async with self._tables.watched("the release command", with_types=converts):
                for title, command in commands.items():
                    check_rights()
                    steps.begin(f"{MIGRATING} ({title})")
                    printed = PrintedError()
                    with _input(step.schema if step else None) as stdin:
                        output = await steps.run(
                            ("sh", "-c", command),
                            directory=project.directory,
                            env=env,
                            stdin=stdin,
                            watch=printed.take,
                        )
                    if step is None and drizzle.has_given_up(project, command, output):
                        self._give_up(project, command, output)
                    if not is_push:
                        migrates = step or "migrat" in expanded(project, command)
                        numbers = self._count_migrations(project) if migrates else ()
                        await self._tables.check_result(title, printed, *numbers)
        except ReleaseError as error:
            raise self._explained(error, project, " && ".join(commands.values())) from None
        return output

    def _explained(self, error: ReleaseError, project: Project, command: str) -> ReleaseError:
        """Add the cause of a command's failure, if the site's databases or variables show it."""
        if needed := ",".join(self._databases.missing):
            hint = f"create its database, too: --database {quote(needed)}"
            if not self._steps.context.is_first:
                hint = advice(self._steps.context.env["OOD_APP"], self._databases.missing[0])
            return ReleaseError(error.message, hint, error.log)
        if self._tables.engine and (user := fixed_client_user(project, command)):
            app = self._steps.context.env["OOD_APP"]
            message = (
                f"{error.message.rstrip('.')}; it logs in as {user}, not as the site's user. "
                f"Apply its SQL yourself (ood database shell {quote(app)} < FILE), or make the "
                "script take its login from the site's variables"
            )
            return ReleaseError(message, error.hint, error.log)
        sources, output = Sources(project), "\n".join(error.log)
        found = (
            self._databases.unreached
            or refused_tls(sources, self._tables.engine, output)
            or refused_login(SiteDatabases(project), self._tables.engine, output)
            or self._unset(sources, error)
        )
        if found is None:
            return error
        message = f"{error.message.rstrip('.')}; {found[0]}"
        return ReleaseError(message, f"{found[1]}{THEN_REPEAT}", error.log)

    def _unset(self, sources: Sources, error: ReleaseError) -> tuple[str, str] | None:
        """Return the unset variables that a failed command may need, and how to set them."""
        context, project = self._steps.context, sources.project
        known = {*context.env, *self._env, *file_variables(project)}
        unset = unset_variables(project, sources.code.values(), known)
        if error.hint == UNEXPLAINED:
            code = [text for path, text in sources.code.items() if "migrat" in path.lower()]
            unset = tuple(name for name in unset if any(name in text for text in code))
        elif len(unset) < 2 or error.message.partition(f"{UNSET}: ")[2] not in unset:
            return None  # a schema names only the first that it misses
        if not (names := unset[:VARIABLES_SHOWN]):
            return None
        if context.is_first:
            setting = "add " + " ".join(f"--env {quote(name)}=VALUE" for name in names)
        else:
            options = (word for name in names for word in ("-s", f"env.{name}", "VALUE"))
            setting = f"run {join(('ood', 'config', '-a', context.env['OOD_APP'], *options))}"
        cause = f"it reads variables that are not set: {', '.join(names)}"
        return cause, f"its README may have their values; {setting}"


@contextmanager
def _input(schema: Schema | None) -> Iterator[int | None]:
    """Provide a descriptor from which a client reads a schema."""
    if schema is None:
        yield None
        return
    with open(os.memfd_create("schema"), "w+b") as file:
        file.write(schema.script.encode(errors="replace"))
        file.seek(0)
        yield file.fileno()


def _for_user(plan: BuildPlan, project: Project, command: str) -> str:
    """Return the arguments of ``ood run`` for a command in the directory of ``project``."""
    if project.directory == plan.directory:
        return command
    place = os.path.relpath(project.directory or ".", plan.directory or ".")
    return f"sh -c {quote(f'cd {quote(place)} && PATH={OWN_PROGRAMS}:$PATH {command}')}"
