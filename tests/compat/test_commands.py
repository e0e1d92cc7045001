"""Every command line of the last release is still understood."""

from __future__ import annotations

import shlex
from pathlib import Path

import click

from ood.cli.commands import ALIASES
from tests.cli.support import CliCase
from tests.compat.surface import assert_only_listed_breaks, command_options, missing, released

NAMED_FILES = (
    "services.json",
    "servers.json",
    "service.json",
    "ca.pem",
    "client.pem",
    "cluster.backup",
    "keepalived.conf",
    "example.com.pfx",
    "server.yaml",
)


class CommandTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        for name in NAMED_FILES:
            Path(name).write_text("{}")
            self.addCleanup(Path(name).unlink)

    def test_each_command_still_accepts_its_released_arguments(self) -> None:
        """Each command still accepts its released arguments and options, in both spellings."""
        understood: list[str] = []

        def invoke(command: click.Command, _: click.Context) -> None:
            understood.append(str(command.name))

        self.patch(click.Command, "invoke", invoke)
        refused = []
        for line in released("commands.txt"):
            words = shlex.split(line)
            result = self.ood(*words)
            if result.status or result.err:
                refused.append(line)
            else:
                self.assertIn(understood.pop(), [*words, ALIASES.get(words[0])])
        assert_only_listed_breaks("command", refused)

    def test_no_command_option_or_alias_is_gone(self) -> None:
        assert_only_listed_breaks("option", missing("options.txt", dict(command_options())))
