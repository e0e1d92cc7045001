"""Arguments with shell completion: apps and keys."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import click
from click.shell_completion import CompletionItem
from click.types import StringParamType

from ood.cli.connection import routes
from ood.cli.session import CommandContext, invocation_of
from ood.model.values.hostnames import parse_name

COMPLETION_SECONDS = 1.0
"""Timeout of completing a name, because the user is waiting."""


class NewAppName(StringParamType):
    """A click parameter type that normalizes the name of a new app."""

    name = "app"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Normalize the name as the service does: ``Example.com.`` becomes ``example.com``."""
        text = super().convert(value, param, ctx)
        try:
            return parse_name(text)
        except ValueError:
            return text  # the service reports the error


class AppName(NewAppName):
    """A click parameter type for the name of an existing app, with shell completion."""

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Return the names that begin with ``incomplete``; none after an error."""
        assert param is not None
        names: list[str] = []

        async def ask(session: CommandContext) -> None:
            answer = await session.client.ask(routes.list_apps(), timeout=COMPLETION_SECONDS)
            names.extend(app["name"] for app in answer["apps"])

        # Shell completion can't display errors or ssh prompts.
        if invocation_of(ctx).host is None:
            with suppress(Exception):
                invocation_of(ctx).run(ask)
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


APP, NEW_APP = AppName(), NewAppName()


class KeyName(StringParamType):
    """A click parameter type for the name of a setting, with shell completion.

    It completes app settings, or the service's settings for ``ood config`` without ``--app``.
    """

    name = "key"

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Return the keys that begin with ``incomplete``."""
        from ood.model.schema import APP_KEYS, SETTINGS_KEYS

        assert param is not None
        is_of_app = ctx.command.name != "config" or ctx.params.get("app")
        table = APP_KEYS if is_of_app else SETTINGS_KEYS
        names = (key for key, one in table.items() if not one.internal)
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


KEY = KeyName()


class KeyAndValue(click.Tuple):
    """A click parameter type for a setting's ``KEY VALUE`` pair; completes the key."""

    def __init__(self) -> None:
        super().__init__((KEY, str))

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        return KEY.shell_complete(ctx, param, incomplete)
