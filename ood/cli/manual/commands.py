"""``ood help TOPIC``, which shows the files in ``docs/``, and ``ood completion``."""

from __future__ import annotations

import sys
from shlex import quote

import click
from click.shell_completion import get_completion_class

from ood.cli.console.output import is_terminal
from ood.cli.help import OodGroup
from ood.cli.root import COMPLETION_VARIABLE, command, ood
from ood.cli.session import Invocation
from ood.cli.topics import GUIDES, find_page


def _show(text: str, folder: str) -> None:
    """Show a page: formatted and paged on a terminal, otherwise verbatim."""
    if not is_terminal(sys.stdout):
        click.echo(text, nl=False)
        return
    from ood.cli.manual.rendering import render_page

    click.echo_via_pager(render_page(text, folder))  # less shows colours only if it is told to


def _recipe_page(topic: str) -> str:
    """Return the page of a well-known app; empty for any other topic."""
    from ood.recipes.format import PREFIX
    from ood.recipes.guides import guide_page
    from ood.recipes.shipped import catalog

    name = topic.lower().removeprefix(PREFIX)
    return guide_page(name, recipe) if (recipe := catalog().get(name)) else ""


@command(
    "help",
    "ood help status",
    "ood help cert add",
    "ood help getting-started",
    "ood help reference/https",
    "ood help ghost",
)
@click.argument("command", nargs=-1)
def help_command(_: Invocation, command: tuple[str, ...]) -> None:
    """Show help for a command or a well-known app, or a page of the manual."""
    ctx = click.get_current_context()
    about = ctx.find_root()
    assert isinstance(ood, OodGroup)
    topic = "-".join(command)
    page = find_page(topic)
    # A command's name hides a reference page, but not a guide.
    if page and (page.parent.name == GUIDES or command[0] not in ood.list_commands(ctx)):
        footer = f"\nOptions of the command: `ood {topic} --help`\n"
        text = page.read_text("utf-8") + (footer if ood.get_command(ctx, topic) else "")
        _show(text, page.parent.name)
        return
    if command and command[0] not in ood.list_commands(ctx) and (text := _recipe_page(topic)):
        _show(text, GUIDES)
        return
    for name in command:
        group = about.command
        if not isinstance(group, OodGroup):
            raise click.UsageError(f"{about.command_path} has no commands of its own", about)
        about = click.Context(group.find(about, name), info_name=name, parent=about)
    click.echo(about.get_help())
    if page:
        click.echo(f"The page of this name: ood help {quote(f'{page.parent.name}/{topic}')}")


@command("completion", 'eval "$(ood completion bash)"')
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
def completion_command(_: Invocation, shell: str) -> None:
    """Print a script for completing ood's commands, options and apps in a shell.

    bash, zsh: pass the output to eval in ~/.bashrc or ~/.zshrc.  fish: write it
    to ~/.config/fish/completions/ood.fish.
    """
    kind = get_completion_class(shell)
    assert kind is not None, shell
    completion = kind(ood, {}, "ood", COMPLETION_VARIABLE)
    # Not completion.source(): it runs bash to check its version.
    click.echo(completion.source_template % completion.source_vars())
