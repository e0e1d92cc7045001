"""``ood node``: the versions of Node that apps run on, and newer ones."""

from __future__ import annotations

import click

from ood.cli.connection import routes
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext


@command(
    "node",
    "ood node",
    "ood node --update",
    "ood node example.com --update",
    "ood config -a example.com -s node 22",
)
@click.argument("app", type=APP, required=False)
@click.option("--update", is_flag=True, help="Update within the same major version.")
async def node(session: CommandContext, app: str | None, update: bool) -> None:
    """Show each app's Node.js version, or update it within its major version.

    Only versions that ood has downloaded are updated, not the system's Node.js.
    """
    await (_update if update else _show)(session, app)


async def _show(session: CommandContext, app: str | None) -> None:
    versions = (await session.client.ask(routes.list_node_versions()))["versions"]
    if app is not None:
        versions = [one for one in versions if app in one["apps"]]
    if session.output.json:
        session.output.value({"versions": versions})
        return
    rows = [[one["version"], ", ".join(one["apps"]) or "none"] for one in versions]
    session.output.table(("node", "apps"), rows)
    for one in versions:
        if one["apps"] and one["shortcoming"]:
            session.output.sentence(f"Node.js {one['version']}: {one['shortcoming']}")


async def _update(session: CommandContext, app: str | None) -> None:
    with session.waiting("updating Node.js"):
        answer = await session.client.ask(routes.update_node(), {"app": app})
    if session.output.json:
        changed = any(one["after"] != one["before"] for one in answer["updates"])
        session.output.value({**answer, "changed": changed})
        return
    for one in answer["updates"]:
        then = "unchanged" if one["after"] == one["before"] else f"was {one['before']}"
        session.output.say(f"{one['app']}: Node.js {one['after']}, {then}")
