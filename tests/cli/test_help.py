"""Help output and usage errors."""

from __future__ import annotations

import inspect
import json
from collections import Counter
from collections.abc import Iterator

import click

from ood.cli.commands import ALIASES, ALTERNATIVES, all_commands
from ood.cli.sections import SECTIONS
from tests.cli.support import CliCase
from tests.support.command_syntax import command_fault
from tests.support.pages import commands_in

COMMON = {"--home", "--host", "--json"}
"""Options that every command accepts."""


def every_command(group: click.Group | None = None) -> Iterator[click.Command]:
    """Yield all commands, including subcommands."""
    root = group or all_commands()
    context = click.Context(root)
    for name in root.list_commands(context):
        one = root.get_command(context, name)
        assert one is not None, name
        yield one
        if isinstance(one, click.Group):
            yield from every_command(one)


class HelpTests(CliCase):
    def test_each_function_accepts_the_options_of_its_command(self) -> None:
        """click passes them by name, which mypy can't check."""
        for command in every_command():
            if not isinstance(command, click.Group):
                names = [option.name for option in command.params if option.expose_value]
                try:
                    inspect.signature(command.callback).bind("context", **dict.fromkeys(names))
                except TypeError as error:
                    self.fail(f"{command.name}: {error}")

    def test_each_command_is_listed_in_exactly_one_section(self) -> None:
        _ = [*every_command()]  # commands are loaded lazily
        listed = Counter(name for names in SECTIONS.values() for name in names)
        self.assertEqual(listed, Counter(all_commands().commands.keys() - ALIASES))
        lines = self.ood("help").out.splitlines()
        for title, names in SECTIONS.items():
            at = lines.index(f"{title}:")
            shown = [line.split()[0] for line in lines[at + 1 : at + 1 + len(names)]]
            self.assertEqual(shown, list(names))

    def test_nothing_is_cut(self) -> None:
        """Summaries in command lists are not truncated."""
        for words in ((), ("cert",), ("lb",)):
            self.assertNotIn("...\n", self.ood("help", *words).out, words)

    def test_no_line_is_wider_than_80_columns(self) -> None:
        """No line is wider than a server console's 80 columns."""
        self.patch_environment("COLUMNS", "80")
        root = all_commands()
        for one in every_command():
            parents = (
                []
                if one.name in root.commands
                else [
                    name
                    for name, group in root.commands.items()
                    if isinstance(group, click.Group) and one in group.commands.values()
                ]
            )
            text = self.ood(*parents, str(one.name), "--help").out
            self.assertIn("Usage:", text)
            wide = [line for line in text.splitlines() if len(line) > 80]
            self.assertEqual(wide, [], one.name)

    def test_each_has_examples(self) -> None:
        """Every command has usage examples."""
        for one in every_command():
            self.assertTrue(getattr(one, "examples", ()), one.name)
            self.assertIn(one.name, " ".join(one.examples))

    def test_examples_use_options_and_settings_that_exist(self) -> None:
        examples = [line for one in every_command() for line in getattr(one, "examples", ())]
        refused = [
            f"{example}: {fault}"
            for example in examples
            for arguments in commands_in(example)
            if (fault := command_fault(arguments))
        ]
        self.assertEqual(refused, [])

    def test_of_a_command_of_a_group(self) -> None:
        """``help`` finds subcommands, and reports when a command has none."""
        self.assertIn("Usage: ood cert add", self.ood("help", "cert", "add").out)
        result = self.ood("help", "start", "it")
        self.assertEqual(result.status, 2)
        self.assertIn("ood start has no commands of its own", result.err)

    def test_names_of_parameters(self) -> None:
        """No command has a parameter whose name collides with a common option such as --host."""
        for one in every_command():
            names = Counter(parameter.name for parameter in one.params)
            for parameter in one.params:
                if COMMON & {*parameter.opts}:
                    self.assertEqual(names[parameter.name], 1, f"{one.name} {parameter.name}")


class MisuseTests(CliCase):
    def test_usage_error_points_to_the_help(self) -> None:
        for words, text in (
            ("strat", "there is no command 'strat'; did you mean: ood start\n  - see: ood help\n"),
            ("start", "missing argument 'APP...'\n  - see: ood help start\n"),
            ("config -s a", "option '-s' requires 2 arguments\n  - see: ood help config\n"),
            ("cert add", "missing argument 'CERTIFICATE'\n  - see: ood help cert add\n"),
            ("cert lost x y", "there is no command 'lost'; did you mean: ood cert list"),
            ("cert xyz", "there is no command 'xyz'; commands: list, show, add,"),
        ):
            result = self.ood(*words.split())
            self.assertEqual((result.status, result.out), (2, ""))
            self.assertTrue(result.err.startswith(f"ood: {text}"), result.err)
            self.assertEqual(result.err.count("\n"), 2)

    def test_words_of_others(self) -> None:
        """PM2 and systemd command names either work or produce a suggestion."""
        for words in ("list", "ls", "ps", "show shop.example", "logs shop.example"):
            self.assertEqual(self.ood(*words.split()).status, 0, words)
        for name in ALTERNATIVES:
            result = self.ood(name)
            self.assertEqual(result.status, 2)
            self.assertIn("; use: ", result.err)
        known = {name for names in SECTIONS.values() for name in names}
        self.assertEqual(known & {*ALIASES, *ALTERNATIVES}, set())
        self.assertEqual({*ALIASES.values()} - known, set())

    def test_rotate_secrets_is_also_found_under_its_former_name(self) -> None:
        for name in ("rotate-secrets", "renew-secrets"):
            result = self.ood(name, "shop.example", "--keep", "APP_KEY")
            self.assertIn("ood rotate-secrets shop.example --keep APP_KEY --yes", result.err)

    def test_words_with_an_app(self) -> None:
        """A suggested command includes the app name that was typed, quoted for the shell."""
        for words, text in (
            (("kill", "shop"), "; use: ood stop shop\n"),
            (("get", "a b"), "; use: ood config -a 'a b' -g KEY"),
            (("domains:add", "shop", "x"), "; use: ood config -a shop -s domains "),
            (("ps:scale", "web=2"), "; use: ood status\n"),
        ):
            self.assertIn(text, self.ood(*words).err)

    def test_usage_errors_are_printed_as_json(self) -> None:
        """Usage errors are printed as JSON, wherever ``--json`` appears."""
        for words in (("start", "--json"), ("--json", "start"), ("strat", "--json")):
            error = json.loads(self.ood(*words).err)["error"]
            self.assertEqual(error["code"], "usage")
            self.assertIn("see: ood help", error["hint"])
