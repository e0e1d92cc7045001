"""``ood help TOPIC``, which shows the files in ``docs/``, and ``ood completion``."""

from __future__ import annotations

import sys
import sysconfig
from pathlib import Path

import click
from click.shell_completion import get_completion_class

from ood.cli.console.output import is_terminal
from ood.cli.help import OodGroup
from ood.cli.root import VARIABLE, command, ood
from ood.cli.session import Invocation
from ood.errors import NotFoundError

TOPICS = (
    "access",
    "apps",
    "apt-repository",
    "balancer",
    "behind-cloudflare",
    "behind-nginx",
    "assets",
    "caching",
    "ci",
    "clusters",
    "data",
    "databases",
    "postgres",
    "mariadb",
    "mongodb",
    "backups",
    "deploying",
    "domains",
    "files",
    "https",
    "installing",
    "jobs",
    "memory",
    "metrics",
    "moving",
    "notifications",
    "page",
    "plans",
    "private-tmp",
    "projects",
    "public",
    "trouble",
    "rehearsals",
    "remote",
    "security",
    "service",
    "settings",
    "signs",
    "sites",
    "staging",
    "previews",
    "system-upgrade",
    "upgrading",
    "upstreams",
)
"""Topics for administrators; developer pages can be shown too."""
FILES = {
    "clusters": "cluster",
    "deploying": "releases",
    "page": "web-page",
    "plans": "plan",
    "trouble": "problems",
}
"""File names for topics that were renamed to avoid clashing with a command."""
SUFFIX = ".md"
INSTALLED = "share/doc/ood"
"""Directory of the pages in an installation (``setup.cfg``)."""
WIDTH_MAX = 100
"""Maximum width, because longer lines are hard to read."""


def page(topic: str) -> Path | None:
    """Return the file of a topic, from this checkout or installation."""
    name = topic.removeprefix("docs/").removesuffix(SUFFIX)
    name = FILES.get(name, name) + SUFFIX
    if "/" in name:
        return None
    checkout = Path(__file__).parents[3] / "docs"
    installed = Path(sysconfig.get_path("data")) / INSTALLED
    found = (directory / name for directory in (checkout, installed))
    return next((path for path in found if path.is_file()), None)


def show(topic: str) -> None:
    """Show a page: formatted and paged on a terminal, otherwise verbatim.

    :raises NotFoundError: there is no such page.
    """
    path = page(topic)
    if path is None:
        raise NotFoundError(f"there is no page {topic}", f"topics: {', '.join(TOPICS)}")
    text = path.read_text("utf-8")
    if not is_terminal(sys.stdout):
        click.echo(text, nl=False)
        return
    from rich.console import Console
    from rich.markdown import Markdown
    from rich.theme import Theme

    # No background colour: it would clash with many terminal themes.
    theme = Theme({"markdown.code": "bold", "markdown.code_block": "none"})
    console = Console(width=min(Console().width, WIDTH_MAX), theme=theme)
    with console.capture() as captured:
        console.print(Markdown(text, code_theme="ansi_dark", hyperlinks=False))
    click.echo_via_pager(captured.get())  # less shows colours only if it is told to


@command(
    "help",
    "ood help status",
    "ood help cert add",
    "ood help https",
)
@click.argument("command", nargs=-1)
def help_command(_: Invocation, command: tuple[str, ...]) -> None:
    """Show help for a command or a topic, or list them."""
    ctx = click.get_current_context()
    about = ctx.find_root()
    assert isinstance(ood, OodGroup)
    if len(command) == 1 and not ood.get_command(ctx, command[0]) and page(command[0]):
        show(command[0])
        return
    for name in command:
        group = about.command
        if not isinstance(group, OodGroup):
            raise click.UsageError(f"{about.command_path} has no commands of its own", about)
        about = click.Context(group.find(about, name), info_name=name, parent=about)
    click.echo(about.get_help())


@command("completion", 'eval "$(ood completion bash)"')
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
def completion_command(_: Invocation, shell: str) -> None:
    """Print a script for completing ood's commands, options and apps in a shell.

    bash, zsh: put the line below into ~/.bashrc or ~/.zshrc.  fish: write the
    output to ~/.config/fish/completions/ood.fish.
    """
    kind = get_completion_class(shell)
    assert kind is not None, shell
    completion = kind(ood, {}, "ood", VARIABLE)
    # Not completion.source(): it runs bash to check its version.
    click.echo(completion.source_template % completion.source_vars())
