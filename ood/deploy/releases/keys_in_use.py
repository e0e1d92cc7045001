"""Finds what depends on the signing keys that an app has run with."""

from __future__ import annotations

from msgspec.structs import replace

from ood.deploy.planning.situation import KeysInUse, Situation
from ood.deploy.releases.dependencies import BuildDependencies
from ood.detect.variables.running import read_app_variables
from ood.model.document import App


async def find_keys_in_use(deps: BuildDependencies, situation: Situation) -> KeysInUse:
    """Examine the app as it has run so far, and the other apps, if a key may be replaced."""
    name, keys = situation.name, situation.facts.variables.signing_keys
    app = _as_it_ran(deps, situation)
    unset = [key for key in keys if key.is_replaceable and not key.value_in(situation.app.env)]
    if app is None or not unset:
        return KeysInUse()
    facts = situation.current_facts or await deps.analyzer.of(name, app)
    before = facts.variables
    read = {variable.name for variable in before.variables} | {row.name for row in before.listed}
    read |= {key.name for key in before.signing_keys}
    files = await deps.in_thread(read_app_variables, deps.files.apps, name, replace(app, env={}))
    is_public = any(key.is_public(key.value_in({**files, **app.env})) for key in unset)
    return KeysInUse(
        variables=None if facts.failure or app.source_analysis is False else frozenset(read),
        files=files,
        protecting_data=frozenset(before.protecting_data),
        of_other_apps=await _of_other_apps(deps, name, app) if is_public else frozenset(),
    )


def _as_it_ran(deps: BuildDependencies, situation: Situation) -> App | None:
    if not situation.is_first:
        return deps.apps().get(situation.name, situation.app)
    if situation.is_fresh or not situation.records:
        return None
    last = situation.records[0]  # of a deleted app
    directory = {**last.found, **last.config}.get("directory", situation.app.directory)
    return replace(situation.app, release=last.name, directory=directory)


async def _of_other_apps(deps: BuildDependencies, name: str, app: App) -> frozenset[str]:
    """Return the keys with which other apps may verify the tokens of ``app``, or sign for it."""
    values, home = set(), app.checkout or app.cwd
    for other_name, other in deps.apps().items():
        is_in_family = (other.part_of or other_name) == (app.part_of or name)
        is_related = is_in_family or bool(app.cwd and (other.checkout or other.cwd) == home)
        if other_name == name or not other.is_program or (other.clone_of and not is_in_family):
            continue
        for key in (await deps.analyzer.of(other_name, other)).variables.signing_keys:
            if is_related or key.is_foreign or key.only_signs:
                values.add(key.value_in(other.env) or key.default)
    return frozenset(values)
