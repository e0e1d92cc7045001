"""``ood ssh-key``: SSH, SFTP and rsync as an app."""

from __future__ import annotations

import os
from functools import partial

import click

from ood.cli.connection import responses, routes
from ood.cli.console.input import STDIN, read_line, read_text
from ood.cli.console.text import format_time
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.model.apps.run_protocol import ssh_options

ssh_key = group(
    "ssh-key",
    "Give a developer SSH, SFTP and rsync access to an app.\n\nA key gets the app's shell, files "
    "and databases, in its sandbox, and can use ood restart, ood log and ood status for it.",
    "ood ssh-key add ann ann.pub --app example.com",
    "ood ssh-key remove ann",
    default="list",
)
subcommand = partial(command, parent=ssh_key)


@subcommand("list", "ood ssh-key list")
async def list_keys(session: CommandContext) -> None:
    """List the keys, with their apps."""
    answer = await session.client.ask(routes.list_ssh_keys())
    if session.output.json:
        session.output.value(answer)
    elif answer["keys"]:
        rows = [
            [
                key["name"],
                ", ".join(key["apps"]) or "-",
                format_time(key["created"]),
                key["fingerprint"],
            ]
            for key in answer["keys"]
        ]
        session.output.table(("key", "apps", "added", "fingerprint"), rows)
    else:
        session.output.advise("There are no keys yet. To add one", "ood ssh-key add NAME --app APP")


@subcommand(
    "add",
    "ood ssh-key add ann ann.pub --app example.com",
    "ood ssh-key add ann --app example.com --app staging.example.com < ann.pub",
)
@click.argument("name")
@click.argument("file", default=STDIN)
@click.option(
    "-a",
    "--app",
    "apps",
    type=APP,
    multiple=True,
    required=True,
    help="Grant access to this app; may be repeated.",
)
def add(invocation: Invocation, name: str, file: str, apps: tuple[str, ...]) -> None:
    """Add a public key from a file or standard input, and print how to connect.

    To change a key's apps, add it again with all of them.
    """
    if file == STDIN and os.isatty(0):
        invocation.output.remark(
            "Paste the public key, such as ~/.ssh/id_ed25519.pub, and press Enter:"
        )
        public_key = read_line(file)
    else:
        public_key = read_text(file)

    async def work(session: CommandContext) -> None:
        wanted = {"publicKey": public_key, "apps": apps}
        access = await session.client.ask(routes.put_ssh_key(name), wanted)
        first, *commands = _instructions(access)
        session.output.result(access, first)
        for line in () if session.output.json else commands:
            session.output.say(f"  {line}")
        for obstacle in access["obstacles"]:
            session.output.remark(f"It can't log in yet: {obstacle}.")
            invocation.is_incomplete = True
        for remedy in access.get("remedies", ()):
            session.output.remark(f"  - {remedy['text']}", remedy["command"])

    invocation.run(work)


def _instructions(access: responses.SshAccess) -> list[str]:
    key, target = access["key"], f"{access['user']}@{access['host']}"
    options = ssh_options(access["port"], key["apps"][0] if len(key["apps"]) > 1 else "")
    remote_shell = f" -e 'ssh{options}'" if options else ""
    return [
        f"The key {key['name']} has access to {', '.join(key['apps'])}. "
        "On its computer, with this or any other address of the server:",
        f"ssh{options} {target}",
        f"sftp{options} {target}",
        f"rsync -rt{remote_shell} DIRECTORY {target}:",
        f"ssh{options} {target} ood restart",
        f"ssh{options} {target} ood database dump > FILE",
    ]


@subcommand("remove", "ood ssh-key remove ann")
@click.argument("name")
async def remove(session: CommandContext, name: str) -> None:
    """Remove a key, and end its sessions."""
    await session.client.ask(routes.remove_ssh_key(name))
    session.output.result({"name": name, "removed": True}, f"The key {name} can no longer log in.")
