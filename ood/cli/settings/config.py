"""``ood config``: the settings, and apps' configurations."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from shlex import quote
from types import MappingProxyType
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError, NotRunningError
from ood.cli.connection.requests import Request
from ood.cli.console.output import Output
from ood.cli.console.text import format_value
from ood.cli.help import OodCommand
from ood.cli.names import APP, KEY, KeyAndValue
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.env_file import read_env_file
from ood.cli.settings.git_token import replace_git_token
from ood.cli.settings.history import show_history
from ood.common.atomic import replace_file
from ood.common.userfiles import as_user_of
from ood.errors import NotFoundError, StoreError, UnavailableError
from ood.model.apps.types import STATIC
from ood.model.plan import PLAN_SETTINGS
from ood.model.remarks import (
    MISSED,
    PENDING_REBUILD,
    about_app,
    needs_attention,
    restart_remedy,
    trouble_with,
)
from ood.model.values.units import missing_unit_warning, with_unit

KEY_IS_VALUE = re.compile(r"[A-Za-z]+(?:\.[\w-]+)?=")
"""Matches the start of ``KEY=VALUE``; a redirect's path may also contain an equals sign."""

NPM_VERSION = re.compile(r"npm:.+@(.+)")
"""Matches a source that includes its ref."""

BACKUP_SUFFIX = "~"
"""Suffix for the backup of a file that ``--export`` overwrites."""


FILE_MODE = 0o644


def _keys() -> dict[str, dict[str, str]]:
    from ood.model.schema import APP_KEYS, SETTINGS_KEYS

    return {
        title: {key: one.doc for key, one in table.items() if not one.internal}
        for title, table in (("Settings", SETTINGS_KEYS), ("App settings", APP_KEYS))
    }


def _not_empty(_context: click.Context, option: click.Parameter, value: str | None) -> str | None:
    """Keep an unset variable in a script from selecting the server, or the last change."""
    if value == "":
        raise click.UsageError(f"--{option.name} is empty")
    return value


class ConfigCommand(OodCommand):
    """The click command for ``ood config``, which also accepts ``--set KEY=VALUE``."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Split ``KEY=VALUE`` into two arguments."""
        words: list[str] = []
        for before, word in pairwise(["", *args]):
            joined = before in ("-s", "--set") and KEY_IS_VALUE.match(word)
            words += word.split("=", 1) if joined else [word]
        return super().parse_args(ctx, words)


@command(
    "config",
    "ood config --get",
    "ood config --get httpPort",
    "ood config --set httpsPort 443",
    "ood config --get --app example.com",
    "ood config -a example.com -g port",
    "ood config -a testapp -s cwd /home/test/testapp",
    "ood config -a testapp -s env.NODE_ENV production -s instances 4",
    "ood config -a testapp --env-file .env",
    "ood config -a testapp --export",
    "ood config -a testapp --history",
    "ood config -a testapp --undo",
    "ood config --reload",
    cls=ConfigCommand,
    notes=_keys,
)
@click.option(
    "-a", "--app", metavar="APP", type=APP, callback=_not_empty, help="Use this app's settings."
)
@click.option(
    "-g",
    "--get",
    "get",
    type=KEY,
    metavar="[KEY]",
    is_flag=False,
    flag_value="",
    help="Show one setting, or all.",
)
@click.option(
    "-s",
    "--set",
    "changes",
    type=KeyAndValue(),
    metavar="KEY VALUE",
    multiple=True,
    help="Change a setting.",
)
@click.option(
    "--unset",
    type=KEY,
    metavar="KEY",
    multiple=True,
    help="Reset a setting to its default, or remove an environment variable.",
)
@click.option(
    "--env-file",
    metavar="FILE",
    help="Set an app's environment variables from a file of NAME=VALUE lines; - is standard "
    "input. Their values are not shown.",
)
@click.option(
    "--export",
    metavar="[FILE]",
    is_flag=False,
    flag_value="ood.json",
    help="Write an app's settings to ood.json, for its repository.",
)
@click.option(
    "--git-token",
    is_flag=True,
    help="Replace the token in an app's source URL. Asks for TOKEN or USER:TOKEN, or reads it "
    "from standard input.",
)
@click.option("--history", is_flag=True, help="List who changed which settings, newest first.")
@click.option(
    "--undo",
    metavar="[ID]",
    is_flag=False,
    flag_value="last",
    callback=_not_empty,
    help="Undo a change from --history; by default, the last one that a user made.",
)
@click.option("--reload", is_flag=True, help="Apply edits made in config.json.")
@click.option(
    "--overwrite",
    is_flag=True,
    help="Change the machines setting even if the app then runs without its persistent files.",
)
def config_command(
    invocation: Invocation,
    app: str | None,
    get: str | None,
    changes: tuple[tuple[str, str], ...],
    unset: tuple[str, ...],
    *,
    env_file: str | None,
    export: str | None,
    git_token: bool,
    history: bool,
    undo: str | None,
    reload: bool,
    overwrite: bool,
) -> None:
    """Show or change the server's settings, or an app's with --app.

    Several changes are applied together. If one is invalid, nothing is changed.
    """
    if env_file is not None and (app is None or reload or export is not None):
        raise click.UsageError(
            "--env-file requires --app, and can't be combined with --export and --reload"
        )
    variables = {} if env_file is None else read_env_file(env_file)
    secret = {f"env.{name}": value for name, value in variables.items()}
    wanted: dict[str, str | None] = {**dict(changes), **dict.fromkeys(unset), **secret}
    if history or undo is not None:
        has_others = bool(wanted or reload or git_token) or not (get is export is env_file is None)
        _run_history(invocation, app, undo, overwrite, has_others or (history and undo is not None))
        return
    if overwrite and (app is None or "machines" not in wanted):
        raise click.UsageError("--overwrite applies only when you change an app's machines setting")
    if git_token:
        if app is None or wanted or reload or not (get is export is None):
            raise click.UsageError("--git-token requires --app, and takes no other options")
        invocation.run(lambda session: replace_git_token(session, app))
    elif reload:
        if wanted or not (get is app is export is None):
            raise click.UsageError(
                "--reload can't be combined with other options: it applies the whole file"
            )
        reload_config(invocation)
    elif export is not None:
        if wanted or get is not None or app is None:
            raise click.UsageError(
                "--export requires --app, and can't be combined with other options"
            )
        invocation.run(lambda session: export_config(session, app, export))
    elif wanted and get is not None:
        raise click.UsageError("--get can't be combined with --set and --unset")
    elif len(wanted) < len(changes) + len(unset) + len(secret):
        raise click.UsageError("a key is given twice")
    elif wanted and app is None:
        set_settings(invocation, wanted)
    elif wanted:
        invocation.run(lambda session: set_config(session, app, wanted, secret, overwrite))
    else:
        invocation.run(lambda session: get_config(session, app, get or ""))


def _run_history(
    invocation: Invocation, app: str | None, undo: str | None, overwrite: bool, has_others: bool
) -> None:
    if has_others:
        raise click.UsageError("--history and --undo can be combined only with --app")
    if undo is None:
        invocation.run(lambda session: show_history(session, app))
    else:
        invocation.run(lambda session: _undo_change(session, app, undo, overwrite))


async def _undo_change(
    session: CommandContext, app: str | None, change: str, overwrite: bool
) -> None:
    client, output = session.client, session.output
    before = await client.ask(routes.get_app(app)) if app else None
    request = routes.undo_app_change(app, change) if app else routes.undo_settings_change(change)
    result = await client.ask(request, {"overwrite": True} if overwrite else {})
    keys = result["settings"]
    output.result(result, f"Restored: {', '.join(keys)}.")
    show_warnings(output, result)
    if output.json:
        return
    if before is None:
        _show_deferred(session, keys)
    else:
        values = await client.ask(routes.get_app_config(before["name"]))
        await _show_app_effects(session, before, values, keys)


async def get_config(session: CommandContext, app: str | None, key: str) -> None:
    """Print one setting of an app or of the service, or all settings if ``key`` is empty."""
    request: Request[responses.App | responses.Settings] = (
        routes.get_app_config(app) if app else routes.get_settings()
    )
    values = await session.client.ask(request)
    if key:
        value = _lookup(values, key)
        if key == "ref" and (npm := NPM_VERSION.fullmatch(str(values.get("source")))):
            value = value or npm[1]
        session.output.result(value, format_value(value))
    else:
        _show_values(session.output, values, values, _defaults(app=bool(app)))


def _defaults(*, app: bool) -> Mapping[str, object]:
    """Return the defaults of an app's keys, or of the settings."""
    from ood.model.document import App, Settings
    from ood.model.schema import APP_KEYS, SETTINGS_KEYS
    from ood.model.schema.key import values_with_defaults

    defaults = (
        values_with_defaults(App(), APP_KEYS)
        if app
        else values_with_defaults(Settings(), SETTINGS_KEYS)
    )
    return {key: list(one) if isinstance(one, tuple) else one for key, one in defaults.items()}


def set_settings(invocation: Invocation, changes: Mapping[str, str | None]) -> None:
    """Change the service's settings atomically; if it is down, edit config.json directly."""
    try:
        invocation.run(lambda session: set_config(session, None, changes))
    except NotRunningError as fault:
        if invocation.host is not None:
            raise
        from ood.cli.settings.offline import change_settings

        values = change_settings(invocation.home_path, changes, fault)
        _show_values(invocation.output, values, list(changes))
        if not invocation.output.json:
            _warn_of_missing_units(invocation.output, changes)
            invocation.output.say("ood isn't running; this takes effect at its next start.")


def reload_config(invocation: Invocation) -> None:
    """Make the service reload its configuration file; if it is down, just validate the file."""

    async def ask(session: CommandContext) -> None:
        result = await session.client.ask(routes.reload_settings())
        show_warnings(session.output, result)
        if session.output.json:
            session.output.value(result)
            return
        changed = result["changed"]
        session.output.say(
            "config.json has been applied." if changed else "config.json has not changed."
        )
        _show_deferred(session, result["atNextStart"])

    try:
        invocation.run(ask)
    except NotRunningError:
        if invocation.host is not None:
            raise
        from ood.cli.doctor.gather import try_read_document
        from ood.common.paths import DOCUMENT_FILE

        _, fault = try_read_document(invocation.home_path / DOCUMENT_FILE)
        if fault:
            raise StoreError(fault, "fix it before you start ood") from None
        invocation.output.result(
            {"changed": False, "atNextStart": []},
            "ood isn't running; config.json takes effect at its next start.",
        )


async def set_config(
    session: CommandContext,
    app: str | None,
    changes: Mapping[str, str | None],
    secret: Collection[str] = (),
    overwrite: bool = False,
) -> None:
    """Change an app's or the service's settings atomically, and print the new values.

    :param app: None for the service's settings.
    :param changes: new values by key; None resets a setting.
    :param secret: keys whose values must not be shown.
    :param overwrite: change ``machines`` even if the app then runs without its persistent files.
    """
    client, output = session.client, session.output
    body = {**changes, "overwrite": True} if overwrite else dict(changes)
    if app:
        before = await client.ask(routes.get_app(app))
        values = await client.ask(routes.change_app(app), body)
        _show_changed(output, values, changes, secret)
        if not output.json:
            await _show_app_effects(session, before, values, changes)
    else:
        _show_changed(output, await client.ask(routes.change_settings(), body), changes, secret)
        if not output.json:
            await _show_service_effects(session, changes)


def _show_changed(
    output: Output,
    values: responses.App | responses.Settings,
    changes: Mapping[str, str | None],
    secret: Collection[str],
) -> None:
    _show_values(output, values, [key for key in changes if key not in secret])
    show_warnings(output, values)
    if output.json:
        return
    for verb, unset in (("Set", False), ("Removed", True)):
        if keys := [key for key in secret if (changes[key] is None) == unset]:
            output.sentence(f"{verb}: {', '.join(keys)}.")
    _warn_of_missing_units(output, changes)


async def _show_app_effects(
    session: CommandContext,
    before: responses.AppStatus,
    values: responses.App,
    changes: Collection[str],
) -> None:
    app = before["name"]
    status = await session.client.ask(routes.get_app(app))
    if "port" in changes or "cwd" in changes:
        show_app_trouble(session, status)
    if "cache" in changes:
        _show_new_advice(session.output, before, status)
    rebuilds = [each for each in status["remarks"] if each["kind"] == PENDING_REBUILD]
    own_build = "" if rebuilds or values.get("source") else _own_build_line(app, values, changes)
    if line := _redeploy_line(app, values, changes) or own_build:
        session.output.remark(line)
    elif rebuilds and any(key.partition(".")[0] == "env" for key in changes):
        remedy = rebuilds[0]["remedies"][0]
        session.output.remark(f"{rebuilds[0]['cause']}; {remedy['text']}", remedy["command"])
        if status["pendingRestart"]:
            text = "For variables that the build doesn't read, a restart is enough"
            session.output.remark(text, restart_remedy(app).command)
    elif status["pendingRestart"] and not before["pendingRestart"]:
        session.output.remark(str(restart_remedy(app)))  # else it may be due to another change
    if "upstreams" in changes:
        warn_of_unverified_upstreams(session, values)


async def _show_service_effects(session: CommandContext, changes: Mapping[str, str | None]) -> None:
    _show_deferred(session, changes)
    if changes.get("webDomain"):
        from ood.cli.certs.commands import ask_for_terms

        await ask_for_terms(session)
        session.output.remark("To check its certificate", "ood cert list")
        session.output.remark("To invite a developer", "ood user invite NAME --app APP")


def show_warnings(
    output: Output,
    result: responses.App | responses.Settings | responses.Reloaded | responses.UndoneChange,
) -> None:
    """Print the API's warnings about a change of settings, such as weakened access rules."""
    for warning in result.get("warnings", ()):
        output.remark(warning)


def _redeploy_line(app: str, values: responses.App, changes: Collection[str]) -> str:
    """Return the advice to deploy, if ``changes`` has settings of the plan."""
    keys = [key for key in changes if key in PLAN_SETTINGS]
    if not keys or not values.get("changed", True):
        return ""
    takes = "takes" if len(keys) == 1 else "take"
    verb = "update" if values.get("source") else "deploy"
    return f"{', '.join(keys)} {takes} effect with the next deployment: ood {verb} {quote(app)}"


def _own_build_line(app: str, values: responses.App, changes: Collection[str]) -> str:
    """Return the advice to build again for an app that was built by hand, and so has no record."""
    from ood.model.apps.variables import is_build_time_variable

    names = [key.removeprefix("env.") for key in changes if key.startswith("env.")]
    build_time = ", ".join(
        filter(is_build_time_variable, (*names, *(values["env"] if "env" in changes else ())))
    )
    if not build_time or not values.get("changed", True):
        return ""
    text, quoted = f"{build_time} must be set at build time; to rebuild the app", quote(app)
    if values["release"] or values["type"] == STATIC:
        return f"{text}: ood deploy {quoted} --build"
    return f"{text}: ood run {quoted} -- npm run build && ood restart {quoted}"


def _show_new_advice(
    output: Output, before: responses.AppStatus, after: responses.AppStatus
) -> None:
    for advice in after.get("advice", ()):
        if advice not in before.get("advice", ()):
            output.remark(advice["text"])


def warn_of_unverified_upstreams(session: CommandContext, configuration: responses.App) -> None:
    """Warn of upstream servers whose certificates aren't verified."""
    for one in configuration["upstreams"]:
        if not one.get("verify", True):
            session.output.sentence(
                f"The certificate of {one['address']} is not verified, so others could "
                "intercept and change the traffic (better: caFile=PATH)."
            )


def _show_deferred(session: CommandContext, changes: Iterable[str]) -> None:
    """Say which settings only take effect when the service starts."""
    from ood.model.schema import AT_START

    for key in sorted(AT_START.intersection(changes)):
        session.output.say(f"{key} is saved, and takes effect when the service restarts.")


def _show_values(
    output: Output,
    values: Mapping[str, object],
    keys: Collection[str],
    defaults: Mapping[str, object] = MappingProxyType({}),
) -> None:
    """Show keys with their values; defaults are dimmed."""
    if output.json:
        output.value(values)
        return
    width = max(map(len, keys), default=0)
    for key in keys:
        value, unit = _lookup(values, key, None), _unit(key)
        text = (
            with_unit(value, unit) if type(value) is int and value and unit else format_value(value)
        )
        colour = (
            "dim" if key in defaults and format_value(defaults[key]) == format_value(value) else ""
        )
        output.say_coloured(f"{key:<{width}}  {text}".rstrip(), colour)


def _unit(key: str) -> str:
    """Return the implied unit of ``key``; empty if it isn't a quantity."""
    from ood.model.schema import APP_KEYS

    return APP_KEYS[key].kind.unit if key in APP_KEYS else ""


def _warn_of_missing_units(output: Output, changes: Mapping[str, str | None]) -> None:
    """Warn of numbers without a unit that are certainly a mistake."""
    for key, text in changes.items():
        warning = missing_unit_warning(text or "", _unit(key))
        if warning:
            output.remark(f"{key}: {warning}")


_REQUIRED = object()


def _lookup(values: Mapping[str, object], key: str, default: object = _REQUIRED) -> object:
    """Return the value of ``key``, which may name an entry, as ``env.NAME`` does."""
    from ood.model.schema import APP_KEYS
    from ood.model.schema.key import key_suggestion, stored_key

    head, _, entry = stored_key(APP_KEYS, values, key).partition(".")
    entries = values.get(head)
    if entry and isinstance(entries, dict) and entry in entries:
        return entries[entry]
    if key in values:
        return values[key]
    if default is not _REQUIRED:
        return default
    hint = key_suggestion(key, values) or f"keys: {', '.join(values)}"
    raise NotFoundError(f"there is no setting {key}", hint)


def degrade_if_unready(session: CommandContext, status: responses.AppStatus) -> None:
    """Make the command exit with status 3 if an app's database, migration or home page fails."""
    if needs_attention(status):
        session.invocation.is_incomplete = True


def show_app_trouble(session: CommandContext, status: responses.AppStatus) -> None:
    """Print the reasons why an app isn't fully reachable."""
    for text in status["trouble"]:
        if text not in trouble_with(status, MISSED):  # commands end with this
            session.output.sentence(about_app(status, text))


async def export_config(session: CommandContext, app: str, file: str) -> None:
    """Write an app's settings to ``file``, omitting secrets and machine-specific keys.

    Only values that differ from the defaults are written. An existing file is kept with the suffix
    ``~``; ``-`` is standard output.
    """
    from ood.model.project_config import export_project_config

    configuration = await session.client.ask(routes.get_app_config(app))
    defaults = _defaults(app=True)
    chosen = {key: value for key, value in configuration.items() if value != defaults.get(key)}
    if chosen.pop("shared", None) and (paths := await _declared_paths(session, app)):
        chosen["shared"] = paths
    values, omitted = export_project_config(app, chosen)
    text = json.dumps(values, indent=2, ensure_ascii=False) + "\n"
    if file == "-":
        session.output.out.write(text)
        return
    changed = _write(Path(file), text.encode())
    if session.output.json:
        session.output.value({"file": file, "changed": changed, "left": omitted})
        return
    session.output.sentence(
        f"{file} contains the settings of {app}: {', '.join(values) or 'none yet'}."
    )
    if omitted:
        session.output.sentence(f"Left out because they may be secret: {', '.join(omitted)}.")


async def _declared_paths(session: CommandContext, app: str) -> list[str]:
    """Return the paths in ``shared`` that the project or the administrator has named."""
    releases = (await session.client.ask(routes.list_releases(app)))["releases"]
    sections: list[Any] = [release["config"] for release in releases if release["current"]]
    with suppress(ApiError):  # only administrators may export the server
        exported: Any = await session.client.ask(routes.export_server())
        sections.append(exported["file"].get("apps", {}).get(app, {}))
    return [*dict.fromkeys(path for section in sections for path in section.get("shared", ()))]


def _write(path: Path, content: bytes) -> bool:
    """Write a file, keeping a backup of the old one; return whether the content changed.

    :raises UnavailableError: the file can't be written.
    """
    try:
        with as_user_of(path.parent):
            before = path.read_bytes() if path.exists() else None
            if before == content:
                return False
            if before is not None:
                path.replace(path.with_name(path.name + BACKUP_SUFFIX))
            replace_file(path, content, mode=FILE_MODE)
    except OSError as error:
        reason = f"can't write {path}: {error.strerror}"
        raise UnavailableError(reason, "specify another file: --export FILE") from None
    return True
