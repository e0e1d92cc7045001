"""``ood move``: its arguments."""

from __future__ import annotations

import re

import click

from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import Invocation

_HOME = re.compile(r"(?!ssh://)(.+?):(/.*)")


def parse_destination(text: str) -> tuple[str, str]:
    """Split an scp-style ``SERVER[:PATH]`` into the SSH host and the remote state directory."""
    home = _HOME.fullmatch(text)
    return (home[1], home[2]) if home else (text, "")


@command(
    "move",
    "sudo ood move shop.example root@new-server",
    "sudo ood move shop.example new-server --address 203.0.113.7",
)
@click.argument("app", type=APP)
@click.argument("server", metavar="USER@SERVER")
@click.option(
    "--address",
    metavar="HOST",
    help="Address to forward visitors to  [default: the one that ssh uses]",
)
def move(invocation: Invocation, app: str, server: str, address: str | None) -> None:
    """Move an app with its data, databases and certificates to another ood server.

    The app keeps running while most data is copied; then visitors wait a few seconds. This server
    forwards them until you change the DNS records. USER is the user that ood runs as on SERVER.
    """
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
