"""``ood move``: its arguments."""

from __future__ import annotations

import os
import re

import click

from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import Invocation
from ood.common.paths import MEMBER_FILE

_HOME = re.compile(r"(?!ssh://)(.+?):(/.*)")


def parse_destination(text: str) -> tuple[str, str]:
    """Split an scp-style ``SERVER[:PATH]`` into the SSH host and the remote state directory."""
    home = _HOME.fullmatch(text)
    return (home[1], home[2]) if home else (text, "")


def _names_member(invocation: Invocation, server: str) -> bool:
    """Whether the destination is a member of this server's cluster, rather than an SSH host."""
    if "@" in server or ":" in server:
        return False
    return invocation.host is not None or os.path.exists(invocation.home_path / MEMBER_FILE)


@command(
    "move",
    "sudo ood move shop.example root@new-server",
    "sudo ood move shop.example new-server --address 203.0.113.7",
    "sudo ood move shop.example server2",
)
@click.argument("app", type=APP)
@click.argument("server", metavar="[USER@]SERVER")
@click.option(
    "--address",
    metavar="HOST",
    help="Address to forward visitors to  [default: the one that ssh uses]",
)
@click.option(
    "--overwrite",
    is_flag=True,
    help="In a cluster: go on if some data can't be moved, or SERVER has earlier files.",
)
def move(
    invocation: Invocation, app: str, server: str, address: str | None, overwrite: bool
) -> None:
    """Move an app with its data, databases and certificates to another ood server.

    The app keeps running while most data is copied; then visitors wait a few seconds. In a cluster,
    SERVER is a member's name. Otherwise this server forwards visitors until you change the DNS
    records, and USER is the user that ood runs as on SERVER.
    """
    if _names_member(invocation, server):
        from ood.cli.move.member import move_to_member

        if address:
            raise click.UsageError("--address is only for servers outside a cluster")
        invocation.run(lambda session: move_to_member(session, app, server, overwrite=overwrite))
        return
    if overwrite:
        raise click.UsageError("--overwrite is only for moves inside a cluster")
    from ood.cli.connection.ssh import UnreadableTokenError, open_tunnel
    from ood.cli.move.coordinator import MoveDestination, move_app

    invocation.require_local("move")
    host, remote_home = parse_destination(server)
    try:
        with open_tunnel(host, remote_home) as (ssh, access):
            peer = MoveDestination(ssh, access, address or ssh.address())
            invocation.run(lambda session: move_app(session, peer, app))
    except UnreadableTokenError as error:  # --home refers to the local ood
        raise UnreadableTokenError(error.message, f"as in {host}:/srv/ood") from None
