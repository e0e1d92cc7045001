"""``ood clone``."""

from __future__ import annotations

from shlex import join, quote
from typing import Any

import click

from ood.cli.connection import routes
from ood.cli.deploying.deploy import run_deployment, show_release, unisolated_option
from ood.cli.names import APP, KeyAndValue
from ood.cli.root import command
from ood.cli.session import CommandContext


@command(
    "clone",
    "ood clone shop.example staging.shop.example",
    "ood clone shop.example staging.shop.example --ref develop",
    "ood clone shop.example staging.shop.example --refresh",
)
@click.argument("app", type=APP)
@click.argument("name")
@click.option("--ref", metavar="R", help="Deploy this branch, tag or commit in the clone.")
@click.option("--refresh", is_flag=True, help="Copy the data into an existing clone again.")
@click.option("--no-data", is_flag=True, help="Start with no files and empty databases.")
@click.option(
    "--no-secrets", is_flag=True, help="Don't copy the environment variables that you have set."
)
@click.option("--no-start", is_flag=True, help="Leave the clone stopped.")
@unisolated_option
@click.option(
    "-s",
    "--set",
    "settings",
    type=KeyAndValue(),
    metavar="KEY VALUE",
    multiple=True,
    help="A setting for the clone, such as env.NAME.",
)
async def clone_command(session: CommandContext, app: str, name: str, **options: Any) -> None:
    """Create an isolated clone of an app, with its own user, files and databases.

    The clone has a password or a private link, runs no cron jobs or background workers, isn't
    backed up, and can't connect to other servers. APP keeps running. See: ood help staging
    """
    order = {key: options[key] for key in ("ref", "refresh", "unisolated") if options[key]}
    order |= {key: not options[f"no_{key}"] for key in ("data", "secrets", "start")}
    order |= {"name": name, "config": dict(options["settings"])}
    steps = await run_deployment(session, routes.clone_app(app), order)
    cloned, output = steps.finished(), session.output
    if output.json:
        output.value({**cloned, "notes": steps.notes})
        return
    show_release(session, cloned["app"])
    if cloned["app"]["private"]:
        output.say(f"  Link      {(await session.client.ask(routes.private_link(name)))['link']}")
    if cloned["password"]:
        output.say(f"  User      {cloned['user']}")
        output.say(f"  Password  {cloned['password']}")
        change = join(("ood", "password", name, cloned["user"]))
        output.sentence("The password is shown only now. To change it", change)
    if not options["refresh"]:
        output.sentence("To remove the clone with its data", f"ood delete {quote(name)} --purge")
