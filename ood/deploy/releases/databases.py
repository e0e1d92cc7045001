"""Provides databases and secrets for a release before it is built, because migrations run then."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from shlex import quote

from ood.deploy.releases.envfiles import absent_databases, disable_variables, overrides_variables
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tables import leading_elsewhere
from ood.detect.databases.connections import MONGODB, REDIS
from ood.detect.databases.loginadvice import (
    fixed_login,
    inherited_logins,
    login_warnings,
    redirections,
    unread_login,
    usual_mongodb,
)
from ood.detect.databases.needs import SQL, USUAL, SiteDatabases, advice, published_logins, question
from ood.detect.databases.tls import required_tls
from ood.detect.orms.tools import Sources
from ood.detect.schema.pitfalls import (
    development_login,
    development_settings,
    erasing_start,
    reshaping_start,
    unset_settings,
    written_passwords,
)
from ood.detect.variables.passwords import (
    file_variables,
    prefers_env_file,
)
from ood.errors import QuestionError
from ood.interfaces.data import IDatabases
from ood.model.document import App
from ood.model.logins import ASK, DATABASE, NONE
from ood.model.placeholders import DATA, database_port
from ood.model.release import Order
from ood.model.sitefile import OWN_FILE

USUAL_REDIS = (
    "it expects Redis at 127.0.0.1:6379. To install one there, shared by all programs on this "
    "machine: apt install redis-server"
)


@dataclass(frozen=True)
class Provided:
    """:ivar env: the release's variables for databases, with placeholders, and for secrets.
    :ivar migrates: whether one of the databases needs migrations.
    :ivar migrates_at_start: whether the site's own SQLite, if any, is migrated by its start.
    :ivar notes: what was done, and what the user has to do.
    :ivar missing: engines of missing databases that the release needs.
    :ivar is_bypassed: whether the site's code or its ``.env`` leads to another database.
    :ivar unused: engines of the site's databases that its sources don't lead to.
    :ivar unreached: why its code may miss a new database, and the remedy.
    :ivar urls: for each database that it has or lacks, its variable with the URL, if any.
    :ivar foreign: the same for an SQL database to which only the user's variables lead.
    """

    env: Mapping[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    migrates: bool = False
    migrates_at_start: bool = False
    is_bypassed: bool = False
    unused: tuple[str, ...] = ()
    unreached: tuple[str, str] | None = None
    urls: Mapping[str, str] = field(default_factory=dict)
    foreign: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Running:
    """The release that a site has so far.

    :ivar unused: see :class:`Provided`.
    :ivar missing: likewise.
    """

    site: SiteDatabases
    variables: Mapping[str, str]
    unused: Sequence[str]
    missing: Sequence[str]


FILE = f"file:{DATA}/site.db"
"""URL of the database of Prisma or libsql when it is a file."""


async def provide(
    name: str,
    app: App,
    order: Order,
    site: SiteDatabases,
    steps: Steps,
    *,
    databases: IDatabases,
    configured: Mapping[str, str],
    running: Running | None,
    withheld: Collection[str],
) -> Provided:
    """Create the databases of a release; return the variables for them with placeholders.

    :param configured: the variables that the site's own file sets.
    :param withheld: the variables whose example values ood has refused, and doesn't recommend.
    :raises QuestionError: the user can be asked whether to create one.
    """
    wanted = order.answers.get(DATABASE, "")
    existing, sources = databases.engines(name), Sources(site.project)
    new = [engine for engine in wanted.split(",") if engine not in {"", ASK, NONE, *existing}]
    given = _usable({**configured, **app.env}, (*existing, *new))
    notes: list[str] = []
    missing: tuple[str, ...] = ()
    if wanted in {"", ASK} and (app.release is None or running):
        absent = await absent_databases(site, databases, app.user, {*USUAL} - {*existing})
        needs = site.needs(given, absent)
        if running:  # what the user has declined is no news
            still = [engine for engine in running.missing if site.reads(engine)]
            needs = needs.beyond(running.site.needs(given, absent), still)
        missing = tuple(engine for engine in needs.engines if engine not in existing)
        if missing and wanted == ASK and app.release is None:
            asked = question(missing)
            raise QuestionError(asked.text, asked.option, asked.choices)
        notes += [advice(name, engine) for engine in missing]
        notes += [USUAL_REDIS] if needs.usual_redis else []
        notes += [usual_mongodb(site, name)] if needs.usual_mongodb else []
    for engine in new:
        notes += await _create(name, engine, site, steps, databases, given=given.values())
    env = site.variables_of((*existing, *new), app.env)
    before = running.variables if running else {}
    if (
        running and not new
    ):  # a value for one that it has done without could lead away from its data
        ignored = {key for engine in existing for key in running.site.traced(engine)} - {*before}
        env = {key: value for key, value in env.items() if key not in ignored}
    for engine in (*existing, *new):
        notes += redirections(site, name, engine, env.keys() - {*before, *given})
    logins = databases.placeholders(name)
    ports = {engine: database_port(logins, engine) for engine in (*existing, *new) if engine in SQL}
    if env and overrides_variables(site):
        # A login that the site has used may only be down at the moment.
        engines = {*existing, *new} - {*(running.unused if running else ())}
        for engine in await absent_databases(site, databases, app.user, engines):
            await disable_variables(site, site.variables(engine).keys() & env.keys(), steps)
    overridden = file_variables(site.project) if prefers_env_file(site.code.files.values()) else {}
    is_bypassed = not env.keys().isdisjoint(overridden) or any(
        site.code.fixed(engine, port).keys() & {"host", "port", "database"}
        or site.code.without_port(engine, port)
        for engine, port in ports.items()
    )
    notes += erasing_start(sources, name)
    notes += published_logins(name, env | dict(app.env))
    if app.release is None:
        notes += development_settings(sources, name, app.env)
        notes += inherited_logins(site, name, (*existing, *new, *missing), given)
        notes += (*reshaping_start(sources), *written_passwords(sources))
    if app.release is None or new:
        notes += development_login(sources, name, {*app.env, *file_variables(site.project)})
    if new or (app.release is None and site.is_in_files()):
        notes += unset_settings(site, name, {*steps.context.env, *given, *withheld})
    fixed = {engine: fixed_login(site, engine, port) for engine, port in ports.items()}
    unused = tuple(
        engine
        for engine in (*existing, *new)
        if (engine in SQL and (is_bypassed or fixed[engine]))
        or (engine == MONGODB and login_warnings(site, name, engine))
        or (overridden and overridden.keys() & site.variables(engine).keys())
    )
    existing_app = "" if steps.context.is_first else name
    own_file = {
        engine: _in_own_file(leading_elsewhere(configured, env, engine), env) for engine in new
    }
    notes += [
        f"warning: {cause}; {remedy}, then: ood update {quote(name)}"
        for cause, remedy in filter(None, own_file.values())
    ]
    causes = (
        fixed.get(engine)
        or own_file[engine]
        or unread_login(site, existing_app, engine, given.values())
        for engine in new
        if engine != REDIS
    )
    return Provided(
        env,
        tuple(notes),
        missing,
        unused=unused,
        migrates=bool(env),
        is_bypassed=is_bypassed,
        unreached=next(filter(None, causes), None),
        urls=_url_variables(site, (*existing, *new, *missing), app.env),
        foreign={} if ports else _foreign(site, given),
    )


def _usable(env: Mapping[str, str], engines: Collection[str]) -> dict[str, str]:
    """Leave out the variables with a placeholder for a database that the site doesn't have."""
    absent = [f"{{{engine}." for engine in USUAL if engine not in engines]
    return {name: text for name, text in env.items() if not any(part in text for part in absent)}


def _in_own_file(names: Sequence[str], env: Mapping[str, str]) -> tuple[str, str] | None:
    """Return cause and remedy if the site's own file has ``names`` lead past a new database."""
    if not names:
        return None
    return (
        f"its own settings ({OWN_FILE}) point {names[0]} at another database than the new one",
        f"in its sources, change that value to {env[names[0]]}",
    )


def _foreign(site: SiteDatabases, given: Mapping[str, str]) -> dict[str, str]:
    found = {}
    for engine in (engine for engine in site.wanted() if engine in SQL):
        wanted = site.variables(engine)
        if names := leading_elsewhere(given, wanted, engine):
            found[engine] = next((name for name in names if wanted[name].endswith(".url}")), "")
    return found


def _url_variables(
    site: SiteDatabases, engines: Sequence[str], own: Mapping[str, str]
) -> dict[str, str]:
    env = site.variables_of(engines, own) | dict(own)
    names = {value: name for name, value in env.items()}
    return {engine: names.get(f"{{{engine}.url}}", "") for engine in engines}


async def _create(
    name: str,
    engine: str,
    site: SiteDatabases,
    steps: Steps,
    databases: IDatabases,
    *,
    given: Collection[str],
) -> list[str]:
    """Create a site's database; return notes about it.

    :param given: the values of the variables that the user has set.
    """
    title = databases.engine(engine).title
    steps.begin(f"creating its database in {title}")
    login = await databases.provide(name, engine)
    numbered = login.database.isdecimal()  # a server of its own, with numbered databases
    named = title if numbered else f"the database {login.database} in {title}"
    notes = [f"has {named}, which no other site can use"]
    notes += databases.remarks(name, login)
    if engine == REDIS and site.needs(()).usual_redis:
        notes.append(USUAL_REDIS)
    else:
        notes += login_warnings(site, name, engine, str(login.port), given)
        notes += required_tls(Sources(site.project), name, engine, site.code.parts(engine))
    return notes
