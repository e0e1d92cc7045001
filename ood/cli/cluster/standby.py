"""``ood standby``: a second copy of an app's data, with automatic failover."""

from __future__ import annotations

from functools import partial
from shlex import quote

import click

from ood.cli.connection import responses, routes
from ood.cli.console.prompts import require_confirmation
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext
from ood.cli.status.describe import standby_state

standby = group(
    "standby",
    "Keep a second copy of an app's data in a cluster, and fail over to it.\n\nThis covers "
    "PostgreSQL, Redis and files. See: ood help failover",
    "ood standby add shop.example server2",
    "ood standby switch shop.example",
    default="list",
)
subcommand = partial(command, parent=standby)


def _show(session: CommandContext, status: responses.StandbyStatus) -> None:
    session.output.result(
        status,
        f"{status['app']} runs on {status['leader']}. "
        f"Its standby on {status['standby']} is {standby_state(status)}.",
    )


@subcommand("list", "ood standby list")
async def list_standbys(session: CommandContext) -> None:
    """List the standbys, and whether they are in sync."""
    found = (await session.client.ask(routes.list_standbys()))["standbys"]
    if session.output.json:
        session.output.value(found)
    elif found:
        rows = [[row["app"], row["leader"], row["standby"], standby_state(row)] for row in found]
        session.output.table(("app", "leader", "standby", "state"), rows)
    else:
        session.output.advise("No app has a standby. To add one", "ood standby add APP SERVER")


@subcommand("add", "ood standby add shop.example server2")
@click.argument("app", type=APP)
@click.argument("server")
async def add_standby(session: CommandContext, app: str, server: str) -> None:
    """Add a standby on another member.

    Installs Patroni on both servers. Requests wait while the app's database is copied.
    """
    with session.waiting(f"copying the data of {app} to {server}"):
        status = await session.client.ask(routes.add_standby(app), {"machine": server})
    _show(session, status)


@subcommand("switch", "ood standby switch shop.example")
@click.argument("app", type=APP)
async def switch_standby(session: CommandContext, app: str) -> None:
    """Run an app on its standby.

    Its present server becomes the standby. Requests wait for a few seconds.
    """
    with session.waiting(f"switching {app} to its standby"):
        status = await session.client.ask(routes.switch_standby(app))
    _show(session, status)


@subcommand("remove", "ood standby remove shop.example")
@click.argument("app", type=APP)
@click.option("--force", is_flag=True, help="Without a leader, keep this server's copy.")
@click.option("-y", "--yes", is_flag=True, help="Don't ask for confirmation.")
async def remove_standby(session: CommandContext, app: str, force: bool, yes: bool) -> None:
    """Remove an app's standby.

    The app stays on its present server. Requests wait while its database is copied.
    """
    if force and not yes:
        from ood.cli.cluster.membership import local_copies
        from ood.common.clock import wall_time
        from ood.model.cluster.recovery import describe_age

        if time := (await local_copies(session)).get(app):
            session.output.remark(f"This server's copy {describe_age(time, wall_time())}.")
        question = f"This server's copy of {app} may lack recent writes. Use it anyway?"
        require_confirmation(session.output, question, f"ood standby remove {quote(app)} --force")
    with session.waiting(f"removing the standby of {app}"):
        await session.client.ask(
            (routes.keep_standby_copy if force else routes.remove_standby)(app)
        )
    session.output.result({"app": app}, f"{app} no longer has a standby.")
