"""Formats help, and suggests corrections for mistyped commands."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from shlex import quote
from types import MappingProxyType
from typing import Any

import click

from ood.cli.session import quick_imports

HelpSections = Mapping[str, str | Mapping[str, str]]
"""Extra help sections by title: paragraphs, or definition lists."""
NAME = "NAME"
"""Stands for an app in a suggested command."""
SHORT_HELP_CHARACTERS = 100
"""Longest one-line description, which click would otherwise truncate."""


PAGES: Mapping[str, str] = {
    "audit": "security-updates",
    "backup": "backups",
    "cache": "caching",
    "cert": "https",
    "cluster": "clusters",
    "config": "settings",
    "copies": "restoring",
    "database": "databases",
    "deploy": "deploying",
    "dismiss": "incident-response",
    "doctor": "troubleshooting",
    "env": "environment-variables",
    "import": "migrating",
    "init": "getting-started",
    "install": "installing",
    "lb": "balancer",
    "log": "logs",
    "maintenance": "access-rules",
    "move": "moving-apps",
    "node": "upgrading",
    "notify": "alerts",
    "password": "access-rules",
    "plan": "build-command",
    "problems": "monitoring",
    "releases": "deploying",
    "report": "slow-app",
    "restore": "restoring",
    "rollback": "deploying",
    "rotate-secrets": "incident-response",
    "run": "apps",
    "scale": "scaling",
    "shell": "apps",
    "snapshots": "restoring",
    "ssh-key": "shell-access",
    "update": "deploying",
    "user": "access",
    "web": "web-interface",
    "why": "troubleshooting",
}
"""Manual topic for each command that has one."""


class _Documented(click.Command):
    """Adds examples and extra sections to the help of a command or group.

    :ivar examples: command lines.
    :ivar notes: returns more sections by title; called only when help is shown.
    """

    def __init__(
        self,
        *given: Any,
        examples: Sequence[str] = (),
        notes: Callable[[], HelpSections] = dict,
        **named: Any,
    ) -> None:
        super().__init__(*given, **named)
        self.examples = examples
        self.notes = notes

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for title, text in self.notes().items():
            with formatter.section(title):
                if isinstance(text, str):
                    formatter.write_text(text)
                else:
                    formatter.write_dl(list(text.items()))
        if self.examples:
            formatter.write_paragraph()
            formatter.write_heading("Examples")
            for line in self.examples:  # not wrapped, so that they can be copied
                formatter.write(f"  {line}\n")
        topic = PAGES.get(ctx.command.name or "")
        if topic and ctx.parent is not None and ctx.parent.parent is None:
            formatter.write_paragraph()
            formatter.write_text(f"More: ood help {quote(topic)}")


class OodCommand(_Documented):
    """A click command with examples in its help, and its own name in usage errors."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments; errors name this command."""
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.ctx = error.ctx or ctx  # the option parser doesn't set the context
            raise


class OodGroup(_Documented, click.Group):
    """A click group with lazily imported commands, aliases and suggestions for typos.

    :ivar sections: maps each heading of the help to ``{command: (module, description)}``, with
        modules relative to ``ood.cli``; empty if no command is imported lazily.
    :ivar aliases: other names of commands. The command's module may define a variant for one.
    :ivar alternatives: other tools' commands, with what to use instead.
    :ivar implied: the subcommand that gets the arguments if the first one names no other.
    """

    command_class = OodCommand
    sections: Mapping[str, Mapping[str, tuple[str, str]]] = MappingProxyType({})
    aliases: Mapping[str, str] = MappingProxyType({})
    alternatives: Mapping[str, str] = MappingProxyType({})
    implied = ""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return a command; import it if necessary."""
        assert ctx is not None
        name = self.aliases.get(cmd_name, cmd_name)
        if name not in self.commands:
            for names in self.sections.values():
                if name in names:
                    with quick_imports():
                        import_module(f"ood.cli.{names[name][0]}")
        return self.commands.get(cmd_name) or self.commands.get(name)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the commands in the order of the help, or of their definition."""
        assert ctx is not None
        return [name for names in self.sections.values() for name in names] or list(self.commands)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands, below headings if there are sections."""
        width = max(map(len, self.list_commands(ctx)))
        listed = {
            title: {name: text for name, (_, text) in names.items()}
            for title, names in self.sections.items()
        } or {
            "Commands": {
                name: one.get_short_help_str(SHORT_HELP_CHARACTERS)
                for name, one in self.commands.items()
            }
        }
        for title, texts in listed.items():
            with formatter.section(title):
                formatter.write_dl([(f"{name:<{width}}", text) for name, text in texts.items()])

    def find(self, ctx: click.Context, name: str, rest: Sequence[str] = ()) -> click.Command:
        """Return a command.

        :param rest: the words after it; the suggestion repeats an app's name.
        :raises click.UsageError: there is no such command; includes a suggestion.
        """
        command = self.get_command(ctx, name)
        if command is None:
            names = self.list_commands(ctx)
            near = difflib.get_close_matches(name, names, n=1)
            guess = f"; did you mean: {ctx.command_path} {near[0]}" if near else ""
            wanted = name.partition(":")[0]  # Heroku's and Dokku's domains:add
            if wanted in self.alternatives:
                app = quote(rest[0]) if rest and not rest[0].startswith("-") else NAME
                guess = f"; use: {self.alternatives[wanted].replace(NAME, app)}"
            elif wanted != name and self.get_command(ctx, wanted) is not None:
                guess = f"; use: {ctx.command_path} {self.aliases.get(wanted, wanted)}"
            elif not near and ctx.parent is not None:
                guess = f"; commands: {', '.join(names)}"
            raise click.UsageError(f"there is no command {name!r}{guess}", ctx)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if self.implied and self.get_command(ctx, args[0]) is None:
            args = [self.implied, *args]
        if not ctx.resilient_parsing and not args[0].startswith("-"):
            self.find(ctx, args[0], args[1:])
        return super().resolve_command(ctx, args)
