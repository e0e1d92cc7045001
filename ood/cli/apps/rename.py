"""``ood rename``."""

from __future__ import annotations

from shlex import join

import click

from ood.cli.connection import routes
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.status.describe import one_line_status


@command("rename", "ood rename shop store", "ood rename shop.example store.example --redirect")
@click.argument("app", type=APP)
@click.argument("name")
@click.option("--redirect", is_flag=True, help="Redirect the old domain to the new one.")
async def rename_command(session: CommandContext, app: str, name: str, redirect: bool) -> None:
    """Rename an app, keeping its data, releases, logs and backups.

    The app restarts, and requests wait until it is back. See: ood help domains
    """
    order = {"name": name, "redirect": redirect}
    with session.waiting(f"renaming {app}"):
        renamed = await session.client.ask(routes.rename_app(app), order)
    output = session.output
    if output.json:
        output.value(renamed)
        return
    name = renamed["app"]["name"]
    output.sentence(f"{app} is now called {name}.")
    output.sentence(one_line_status(renamed["app"]))
    for note in (*renamed["notes"], f"To undo it: {join(('ood', 'rename', name, app))}"):
        output.sentence(note)
