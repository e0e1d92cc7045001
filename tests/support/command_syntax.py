"""Checks a command line with ood's own parser and settings, without running it."""

from __future__ import annotations

import io
import re

import click

from ood.cli.commands import all_commands
from ood.cli.console.output import Output
from ood.cli.help import OodGroup
from ood.cli.session import Invocation
from ood.model.schema import APP_KEYS, SETTINGS_KEYS

_PLACEHOLDER = re.compile(r"[A-Z]+")
_FILLED_IN = re.compile(r"[A-Z]{2}|^N$")
"""Part of a remedy's value that the user or ood fills in."""


def command_fault(arguments: list[str], *, is_whole: bool = False) -> str:
    """Return why ``ood`` refuses these arguments; empty if it doesn't.

    :param is_whole: whether the command is to be run, and so must lack no argument.
    """
    try:
        context = _parse(arguments)
    except (click.MissingParameter, click.BadOptionUsage) as error:
        return error.format_message() if is_whole else ""
    except click.BadParameter as error:
        return error.format_message() if is_whole and not _FILLED_IN.search(error.message) else ""
    except click.UsageError as error:
        return error.format_message()
    except click.exceptions.Exit:
        return ""
    return _setting_fault(context) if context else ""


def _parse(arguments: list[str]) -> click.Context | None:
    invocation = Invocation(Output(io.StringIO(), io.StringIO()), None)
    command: click.Command = all_commands()
    parent = None
    while isinstance(command, OodGroup):
        context = click.Context(command, parent, obj=invocation)
        _, arguments, _ = command.make_parser(context).parse_args([*arguments])
        if not arguments or _PLACEHOLDER.fullmatch(arguments[0]):
            return None
        _, command, arguments = command.resolve_command(context, arguments)
        parent = context
    return command.make_context(command.name, arguments, parent)


def _setting_fault(context: click.Context) -> str:
    given = {
        max(option.opts, key=len): context.params.get(str(option.name))
        for option in context.command.params
    }
    if "--set" not in given:
        return ""
    keys = APP_KEYS if context.params.get("app") else SETTINGS_KEYS
    named = (*(given.get("--unset") or ()), given.get("--get"))
    for key, value in {**dict(given["--set"] or ()), **dict.fromkeys(named)}.items():
        if not key or _PLACEHOLDER.fullmatch(key):
            continue
        name, _, entry = key.partition(".")
        if name not in keys:
            return f"there is no setting {name} at this level"
        try:
            if value is not None:
                keys[name].kind.parse({entry: value} if entry else value)
        except ValueError as error:
            if not _FILLED_IN.search(value + entry):
                return f"{key}: {error}"
    return ""
