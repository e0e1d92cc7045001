"""Makes a clone's build use the registries of its original, as they are at the time."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping

from ood.common import userfiles
from ood.deploy.core.installvariables import SETTINGS_FILES
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.steps import StepRunner
from ood.model.deployment.registries import registry_settings, registry_variables
from ood.model.deployment.release import cache_directory, release_directory, resolve_app
from ood.model.document import App
from ood.system.accounts import SystemUser, find_account
from ood.system.sandbox.sandboxer import build_home

SETTINGS_BYTES_MAX = 16 << 10
"""How much of a file of settings is read: hundreds of registries."""

_MARK = "# From the original app; ood replaces the lines below."
_WRITE = f"""own=$(sed '/^{_MARK}$/,$d' "$1" 2>/dev/null)
case $own in *[Rr]egistry*) exit 0; esac
umask 077 && printf '%s\\n' "$own" '{_MARK}' "$OOD_REGISTRIES" > "$1"
"""
"""Adds the lines to a file, unless that chooses a registry itself."""


async def inherit_registries(deps: BuildDependencies, clone: App, steps: StepRunner) -> None:
    """Add the original's registries to a build; the clone's own choices take precedence."""
    variables: dict[str, str] = {}
    texts: dict[str, str] = {}
    secrets = clone.cloned_secrets
    for name, original in _originals(deps.apps(), clone):
        found, files = await deps.in_thread(_read_registries, deps, name, original, secrets)
        variables, texts = found | variables, files | texts
        secrets = secrets and original.cloned_secrets
    own = {name.lower() for name in clone.env}
    variables = {name: url for name, url in variables.items() if name.lower() not in own}
    steps.context = steps.context.with_variables(variables)
    steps.home_settings = [*texts.values()]
    for file, path in _home_files(steps.context.env).items():
        if file in texts or _MARK in await deps.in_thread(_read, steps.context.account, path):
            await steps.run(
                ("sh", "-c", _WRITE, "sh", path), env={"OOD_REGISTRIES": texts.get(file, "")}
            )


def _originals(apps: Mapping[str, App], clone: App) -> Iterator[tuple[str, App]]:
    unseen = dict(apps)
    while (name := clone.clone_of or "") in unseen:
        clone = unseen.pop(name)
        yield name, clone


def _home_files(env: Mapping[str, str]) -> dict[str, str]:
    """Return the paths of a user's settings, by the name that each has in a project."""
    paths = {file: f"{env['HOME']}/.{file.lstrip('.')}" for file in SETTINGS_FILES}
    chosen = (env[name] for name in env if name.lower() == "npm_config_userconfig")
    return paths | {".npmrc": next(chosen, paths[".npmrc"])}


def _read_registries(
    deps: BuildDependencies, name: str, app: App, secrets: bool
) -> tuple[dict[str, str], dict[str, str]]:
    """Return an app's registries in variables, and in the files that aren't in its source."""
    apps, account = str(deps.files.apps), find_account(app.user, app.group)
    env = {"HOME": account.home, **resolve_app(apps, name, app).env}
    if app.confine and "HOME" not in app.env:
        env["HOME"] = build_home(cache_directory(apps, name, account.uid))
    top = release_directory(apps, name, app.release) if app.release else app.cwd
    for_all = [env[key] for key in env if key.lower() == "npm_config_globalconfig"]
    texts, in_project = {}, list[str]()
    for file, in_home in _home_files(env).items():
        in_app = os.path.join(top, app.directory, file)
        in_project += (_read(account, path) for path in {os.path.join(top, file), in_app})
        paths = (*for_all * (file == ".npmrc"), in_home, *[in_app] * (file in app.shared))
        whole = "\n".join(_read(account, path) for path in paths)
        if text := registry_settings(file, whole, env, secrets=secrets):
            texts[file] = text
    return registry_variables(app, in_project), texts


def _read(account: SystemUser, path: str) -> str:
    try:
        with userfiles.acting_as(account.identity):
            content = userfiles.read_file(path, SETTINGS_BYTES_MAX)
    except OSError:  # then the app's package manager can't read it either
        return ""
    return content.decode(errors="replace").replace("\0", "")
