"""Runs the ordinary ``ood restart``, ``log`` or ``status`` for an SSH key.

The service starts this program as the SSH account, with a token for the key's apps that lasts as
long as the session. The key's holder chooses only the command line, which is checked here.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import click

from ood.api.types import URL_VARIABLE
from ood.cli import main as cli
from ood.cli.commands import ALIASES
from ood.cli.console.output import Output, adapt_sudo
from ood.cli.console.text import suggested_commands
from ood.cli.session import Invocation
from ood.errors import OodError, Remedy
from ood.model.apps.run_protocol import KEY_COMMANDS

OPTIONS: Mapping[str, Sequence[str]] = {
    "restart": ("--json",),
    "status": ("--json",),
    "log": (
        *("--follow", "--lines", "--since", "--until", "--grep", "--ignore-case", "--invert"),
        *("--worker", "--stream", "--out", "--err", "--access", "--json"),
    ),
}
"""The commands and options that a key may use. Any other, also a future one, is refused."""
HELP = frozenset({"help", "--help", "-h"})
AVAILABLE = f"{KEY_COMMANDS[0].upper()}{KEY_COMMANDS[1:]}."
NICENESS = 10
"""Keeps a costly ``--grep`` from competing with the service."""
_ALLOWED_ADVICE = re.compile(rf"ood (?:{'|'.join(OPTIONS)}|help)")
_REFUSED_ADVICE = re.compile(r"--(?:accept-loss|no-verify)\b")


class NotForKeysError(OodError):
    """An SSH key may not use a command or option."""

    code = "forbidden"


@dataclass
class KeyOutput(Output):
    """Notes the commands and options in ood's advice that the key can't use."""

    for_administrator: dict[str, None] = field(default_factory=dict)

    def _note(self, text: str, command: str = "") -> None:
        advice = adapt_sudo(str(Remedy(text, command)))
        for found in (*suggested_commands(advice), *_REFUSED_ADVICE.findall(advice)):
            if not _ALLOWED_ADVICE.fullmatch(found):
                self.for_administrator[found] = None

    def advise(self, text: str, command: str = "") -> None:
        self._note(text, command)
        super().advise(text, command)

    def sentence(self, text: str, command: str = "", **options: int) -> None:
        self._note(text, command)
        super().sentence(text, command, **options)

    def remark(self, text: str, command: str = "") -> None:
        self._note(text, command)
        super().remark(text, command)

    def error(self, error: OodError, lead: str = "") -> None:
        for text in (error.message, *error.details, *map(str, error.remedies)):
            self._note(text)
        super().error(error, lead)

    def finish(self) -> None:
        self.flush()
        if self.for_administrator:
            listed = ", ".join(self.for_administrator)
            self.err.write(f"Only the server's administrator can use: {listed}\n")


def allowed_arguments(words: Sequence[str], app: str) -> list[str]:
    """Return the arguments of ``ood`` for a key's command, with ``app`` if it names none.

    :raises OodError: the key may not use the command, or one of its options.
    """
    name, *rest = ALIASES.get(words[0], words[0]), *words[1:]
    if name not in OPTIONS:
        raise NotForKeysError("only the server's administrator can use that command")
    command = cli.ood.find(click.Context(cli.ood), name)
    parser = command.make_parser(click.Context(command))
    try:
        values, _, given = parser.parse_args([*rest])
    except click.UsageError as wrong:
        raise cli.UsageError(wrong.format_message(), _options_of(name)) from None
    for parameter in given:
        if isinstance(parameter, click.Option) and {*parameter.opts}.isdisjoint(OPTIONS[name]):
            reason = f"only the server's administrator can use {max(parameter.opts, key=len)}"
            raise NotForKeysError(reason, _options_of(name))
    named = values.get("app", values.get("apps"))
    return [name, *(() if named and isinstance(named, str | tuple) else (app,)), *rest]


def _options_of(name: str) -> str:
    return f"with an SSH key, ood {name} has the options {', '.join(OPTIONS[name])}"


def main(app: str, command_line: str) -> int:
    """Run what follows ``ood`` in a key's command; return the exit status."""
    os.nice(NICENESS)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # so it is asked nothing, and accepts no loss
    output, words = KeyOutput(sys.stdout, sys.stderr), shlex.split(command_line)
    if not words or words[0] in HELP or words[-1] == "--help" or words[1:] == ["-h"]:
        output.say(AVAILABLE)
        output.say(f"Options of ood log: {', '.join(OPTIONS['log'])}")
        return cli.DONE
    try:
        arguments = allowed_arguments(words, app)
    except OodError as error:
        output.error(error, "ood: ")
        if not error.remedies:
            output.remark(AVAILABLE)
        return cli.USAGE if isinstance(error, cli.UsageError) else cli.FAILED
    status = cli.run(arguments, Invocation(output, host=os.environ[URL_VARIABLE], is_by_url=True))
    output.finish()
    return status
