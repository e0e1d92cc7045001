"""Gives a release its environment variables and secrets."""

from __future__ import annotations

import posixpath
import re
import secrets
from base64 import b64encode
from collections.abc import (
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from functools import partial
from pathlib import Path
from shlex import quote

from ood.deploy.planning.situation import Situation
from ood.deploy.releases.databases import FILE, Provided, Running
from ood.deploy.releases.steps import Steps
from ood.deploy.releases.tools import Tools
from ood.detect.building import appjson
from ood.detect.core.project import Project, texts
from ood.detect.databases.needs import SiteDatabases
from ood.detect.directory import Directory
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
from ood.model.builtin import ACTIONS_KEY
from ood.model.document import App
from ood.model.placeholders import DATA, URL
from ood.model.plan import Plan


class Variables:
    """:ivar env: the variables that ood supplies, with placeholders."""

    def __init__(self, tools: Tools, situation: Situation, steps: Steps) -> None:
        self._tools, self._situation, self._steps = tools, situation, steps
        self.notes: Sequence[str] = ()
        self.env: Mapping[str, str] = {}

    @property
    def plan(self) -> Plan:
        return Plan()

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
        last = (each.found for each in situation.records if "env" in each.found)
        earlier = record.found if record else next(last, {})
        oldest_first = (texts(each.found.get("env")) for each in reversed(situation.records))
        recorded = {key: value for env in oldest_first for key, value in env.items()}
        examples = site.example_values()
        own = await provide_variables(
            app,
            earlier.get("env", {}),
            site,
            steps,
            partial(tools.resolved, name, app),
            running=running,
            recorded=recorded,
            examples=examples,
        )
        withheld = examples.offered.keys() - {
            *examples.adopted,
            *own.env,
            *app.env,
            *situation.configured,
        }
        self.env = own.env
        self.notes = (*own.notes, *(not_adopted(name, withheld) if app.release is None else ()))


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
