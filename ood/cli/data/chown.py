"""``ood chown``."""

from __future__ import annotations

import click

from ood.cli.connection import routes
from ood.cli.console.text import pluralize
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext


@command("chown", "ood chown example.com")
@click.argument("app", type=APP)
async def chown_command(session: CommandContext, app: str) -> None:
    """Make an app's user the owner of its data directory and persistent files.

    Run it after copying files there as root. Mount points and hard-linked files stay as they are.
    """
    with session.waiting(f"changing the owner of {app}'s files"):
        result = await session.client.ask(routes.chown_app(app))
    files = pluralize(result["changed"], "more file")
    session.output.result(
        result, f"{app} now owns {files}." if result["changed"] else "No file had to be changed."
    )
