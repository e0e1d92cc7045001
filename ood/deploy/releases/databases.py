"""Provides databases and secrets for a release before it is built, because migrations run then."""

from __future__ import annotations

import posixpath
import re
import secrets
from base64 import b64encode
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from shlex import quote

from ood.deploy.releases.envfiles import absent_databases, disable_variables, overrides_variables
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tables import leading_elsewhere
from ood.detect.building import appjson
from ood.detect.core.project import Project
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
from ood.detect.variables.examplevalues import ExampleValues
from ood.detect.variables.names import addresses_in, proxy_variables
from ood.detect.variables.passwords import (
    default_values,
    file_variables,
    is_guessable,
    prefers_env_file,
)
from ood.detect.variables.serveractions import (
    ACTIONS_KEY_BYTES,
    built_actions_key,
    needs_actions_key,
)
from ood.errors import QuestionError
from ood.interfaces.data import IDatabases
from ood.model.builtin import ACTIONS_KEY
from ood.model.document import App
from ood.model.logins import ASK, DATABASE, NONE
from ood.model.placeholders import DATA, URL, database_port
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


DESCRIPTION_LENGTH_MAX = 120
"""Characters of a developer's description to show."""
MKDIR_SECONDS_MAX = 60.0
SECRET_BYTES = 32
"""Size of a generated secret, matching the keys that are derived from it."""
GENERATED = re.compile(f"[0-9a-f]{{{2 * SECRET_BYTES}}}")
"""Matches a generated secret."""


async def provide_variables(
    app: App,
    before: Mapping[str, str],
    site: SiteDatabases,
    steps: Steps,
    filled: Callable[[Mapping[str, str]], Mapping[str, str]],
    *,
    running: Running | None,
    recorded: Mapping[str, str],
    examples: ExampleValues,
) -> Provided:
    """Give a new site its secrets, default values, address and data directories.

    A site that already has a release keeps its values, and gets only those that its code is the
    first to need. One that inherits a deleted site's data keeps that site's secrets, with which the
    data may be encrypted.

    :param before: variables of the current release, or else of the last one that had this name.
    :param filled: replaces the placeholders in variables.
    :param recorded: variables of all its releases, including those that were rolled back.
    """
    project, is_new = site.project, app.release is None
    passwords = site.guessable_passwords()
    weak = [*site.guessable_secrets(), *passwords]
    overridden = file_variables(project) if prefers_env_file(site.code.files.values()) else {}
    random = {*site.secrets(), *appjson.generated_secrets(project), *_generated(before, project)}
    if app.source is not None and is_new and not before:  # otherwise its data may depend on them
        random |= {name for name in weak if name not in overridden}
    kept = {name: before[name] for name in before if not is_new or name in random} | dict(app.env)
    usual = {name: before[name] for name in examples.offered if name in before and not is_new}
    usual, lifetimes = usual | examples.adopted, site.lifetimes()
    wanted = (
        lifetimes | usual | proxy_variables(project) | dict.fromkeys(addresses_in(project), URL)
    )
    data_paths = site.data_paths() if app.source is not None else {}
    wanted |= {name: DATA + path for name, path in data_paths.items()}
    file = site.variable_of_file() if app.source is not None else ""
    if file and kept.get(file, FILE) == FILE:
        wanted |= dict.fromkeys(site.unused_tokens(), "unused")
    wanted |= {file: FILE} if file else {}
    wanted |= {name: secrets.token_hex(SECRET_BYTES) for name in sorted(random)}
    needed, doubtful = _first_needs(site, running.site) if running else (set(), set())
    kept = {name: recorded[name] for name in needed & random & recorded.keys()} | kept
    given = (name for name in wanted if is_new or name in kept or name in needed)
    env = {name: kept.get(name, wanted[name]) for name in given}
    new = [name for name in env if name not in kept and name != file and name not in data_paths]
    moved = {name: env[name] for name in data_paths if name in env and name not in kept}
    taken = [f"{name}={env[name]}" for name in new if env[name] == usual.get(name)]
    chosen = [name for name in new if env[name] != usual.get(name)]
    own = [f"{name} ({env[name]})" if env[name] == lifetimes.get(name) else name for name in chosen]
    notes = [f"generated values for {', '.join(own)}"] if own else []
    notes += [f"uses defaults from its example .env: {', '.join(taken)}"] if taken else []
    own_name = steps.context.env["OOD_APP"]
    notes += [
        f"its sources have a password that anybody could guess, so {name} is a random one; to "
        f"show it: ood config -a {quote(own_name)} -g {quote(f'env.{name}')}"
        for name in passwords
        if name in new
    ]
    notes += _known_secrets(site, own_name, {*env, *app.env}, overridden, is_new=is_new)
    notes += [_lost_secret(own_name, name) for name in sorted(doubtful - kept.keys())]
    if file in env and file not in kept:
        notes.append(f"keeps its database in its data directory: {file}={FILE}")
    if moved:
        notes.append(f"keeps its data in its data directory: {', '.join(moved)}")
        directories = map(_directory_of, filled(moved).values())
        await steps.run(("mkdir", "-p", "--", *directories), MKDIR_SECONDS_MAX)
    if is_new:
        notes += _missing_variables(project, {*env, *app.env, *site.own_variables}, steps)
    if is_new and (fixed := site.code.signing.fixed):
        notes.append(
            f"warning: the secret that signs its logins is in its code ({fixed.path}, line "
            f"{fixed.line}), so whoever reads that may forge them. In its sources, write "
            f"process.env.SIGNING_SECRET there, without quotes, then: ood update {quote(own_name)}"
        )
    if is_new and (cookie := site.code.secure_cookie):
        notes.append(
            f"its cookies need HTTPS ({cookie.path}, line {cookie.line}), so visitors may stay "
            "logged in only at its https:// address; see: ood help https"
        )
    if needs_actions_key(project):
        env[ACTIONS_KEY] = kept.get(ACTIONS_KEY) or _first_actions_key(running)
    steps.context = steps.context.with_variables(filled(env))
    return Provided(env, tuple(notes), migrates=env.get(file) == FILE)


def not_adopted(app: str, names: Collection[str]) -> Iterator[str]:
    if names:
        yield (
            f"not set: {', '.join(sorted(names))}. ood takes no switches or command lines from an "
            f"example .env or a README; if the app needs one: ood config -a {quote(app)} -s "
            f"{quote(f'env.{min(names)}')} VALUE"
        )


def _essentials(site: SiteDatabases) -> set[str]:
    """Return the variables without which a site can't sign its visitors in."""
    project = site.project
    secret = (*site.secrets(), *appjson.generated_secrets(project))
    return {*secret, *site.lifetimes(), *proxy_variables(project), *addresses_in(project)}


def _first_needs(site: SiteDatabases, running: SiteDatabases) -> tuple[set[str], set[str]]:
    """Return the variables that an update is the first to need.

    :return: those that can get any value, and the secrets that may have had one in the sources.
    """
    first = _essentials(site) - _essentials(running)
    code = running.code.files.values()
    defaults = default_values(site.code.files.values())
    moved = {
        name
        for name in first & defaults.keys() & {*site.secrets()}
        if any(f"{mark}{defaults[name]}{mark}" in text for text in code for mark in "'\"`")
    }
    known = {name for name in first if any(name in text for text in code)}
    known |= file_variables(running.project).keys()
    has_file = running.is_in_files() or running.project.uses("prisma", "@prisma/client")
    if not has_file and (file := site.variable_of_file()):
        first |= {file, *site.unused_tokens()}
    return first - known - moved, moved | (first & known & {*site.secrets()})


def _lost_secret(app: str, name: str) -> str:
    return (
        f"warning: it reads the secret {name}, which is not set. Its data may depend on the value "
        f"that it has used so far; to set one: ood config -a {quote(app)} -s "
        f"{quote(f'env.{name}')} VALUE"
    )


def _generated(before: Mapping[str, str], project: Project) -> Iterator[str]:
    """Yield the secrets of an earlier release, even if the code no longer shows their purpose."""
    own = file_variables(project)
    for name, value in before.items():
        if GENERATED.fullmatch(value) and (name not in own or is_guessable(own[name])):
            yield name


def _known_secrets(
    site: SiteDatabases,
    app: str,
    given: Collection[str],
    overridden: Collection[str],
    *,
    is_new: bool,
) -> Iterator[str]:
    """Warn of each secret that keeps its value from the sources; of a random one only once."""
    weak = (*site.guessable_secrets(), *site.guessable_passwords())
    weak += (*site.doubtful_passwords(), *site.short_secrets())
    for name in dict.fromkeys((*weak, *(site.written_secrets() if is_new else ()))):
        risk = f"anybody could guess the value of {name} in its sources"
        risk = risk if name in weak else f"whoever can read its sources knows the value of {name}"
        if name in overridden:
            update = f"ood update {quote(app)}"
            yield f"warning: {risk}; change it in the .env of its sources, then: {update}"
        elif name not in given:
            yield (
                f"warning: {risk}; to set a random one: ood config -a {quote(app)} -s "
                f'{quote(f"env.{name}")} "$(openssl rand -hex 16)"'
            )


def _first_actions_key(running: Running | None) -> str:
    """Return the key that Next.js chose for the current release, so that its tabs work on."""
    built = "" if running is None else built_actions_key(running.site.project)
    return built or b64encode(secrets.token_bytes(ACTIONS_KEY_BYTES)).decode()


def _directory_of(path: str) -> str:
    """Return ``path`` if it names a directory, otherwise its parent."""
    return posixpath.dirname(path) if posixpath.splitext(path)[1] else path


def _missing_variables(project: Project, defined: Collection[str], steps: Steps) -> Iterator[str]:
    """Yield instructions for setting the variables that only the user can supply."""
    for name, description in appjson.needed_variables(project):
        if name not in defined:
            app = steps.context.env["OOD_APP"]
            setting = f"ood config -a {quote(app)} -s {quote(f'env.{name}')} VALUE"
            yield f"it needs {name} ({description[:DESCRIPTION_LENGTH_MAX]}): {setting}"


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
