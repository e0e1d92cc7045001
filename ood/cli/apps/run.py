"""``ood run`` and ``ood shell``: the service starts the command, and this process relays."""

from __future__ import annotations

import shutil
import socket
from functools import partial
from pathlib import Path
from shlex import join

import click

from ood.cli.apps.run_client import connect, has_terminal, run_relayed, terminal_variables
from ood.cli.connection.access import find_access, not_running_error
from ood.cli.help import OodCommand
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, ExitStatus, Invocation, LocalOnlyError
from ood.common.paths import COMMANDS_SOCKET
from ood.common.system import SYSTEM_PATH
from ood.errors import Remedy, UnavailableError, WorkerError
from ood.model.apps.run_protocol import RunRequest, RunResult, as_shell


class RunCommand(OodCommand):
    """The click command for ``ood run``, which makes ``--`` after the app's name optional."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        options = (param for param in self.params if isinstance(param, click.Option))
        with_value = {name for option in options if not option.is_flag for name in option.opts}
        own = args[: args.index("--")] if "--" in args else args
        positions = [
            at
            for at, word in enumerate(own)
            if not word.startswith("-") and (at == 0 or own[at - 1] not in with_value)
        ]
        if len(positions) > 1:
            args = [*args[: positions[1]], "--", *args[positions[1] :]]
        return super().parse_args(ctx, args)


@command(
    "run",
    "ood run example.com -- npm run seed",
    "ood run example.com -- npx prisma migrate status",
    "ood run example.com -- node import.js < users.csv",
    cls=RunCommand,
)
@click.argument("app", type=APP)
@click.argument("arguments", metavar="-- COMMAND...", nargs=-1)
def run_command(invocation: Invocation, app: str, arguments: tuple[str, ...]) -> None:
    """Run a one-off command in an app's environment.

    The command gets the app's user, release, Node.js version, environment variables and limits. The
    app doesn't have to be running. The exit status is that of the command. With --host or a token,
    it gets no terminal.
    """
    if not arguments:
        raise click.UsageError("the command is missing")
    _refuse_json(invocation)
    if invocation.host is None:
        _run_here(invocation, _request(app, arguments))
    else:
        invocation.run(partial(_run_remotely, app, arguments))


@command("shell", "ood shell example.com", "ood shell example.com < script.sh")
@click.argument("app", type=APP)
def shell_command(invocation: Invocation, app: str) -> None:
    """Open a shell in an app's environment, like ood run."""
    _refuse_json(invocation)
    if invocation.is_by_url:
        remedy = Remedy(
            "for a shell, the administrator can add your SSH key", "ood help shell-access"
        )
        raise LocalOnlyError("the API has no terminal", remedy)
    if invocation.host is not None:
        there = join(("ssh", "-t", invocation.host, join(("ood", "shell", app))))
        raise LocalOnlyError("the API has no terminal", Remedy("open the shell there", there))
    # The app can write to its home, so the shell reads no files there.
    has_bash = shutil.which("bash", path=SYSTEM_PATH) is not None
    _run_here(invocation, as_shell(_request(app, ("bash", "--norc") if has_bash else ("sh",))))


def _refuse_json(invocation: Invocation) -> None:
    if invocation.output.json:
        raise click.UsageError(
            "--json isn't supported here: the command's output is passed through"
        )


def _request(app: str, arguments: tuple[str, ...]) -> RunRequest:
    return RunRequest(
        app=app, arguments=arguments, env=terminal_variables(), terminal=has_terminal()
    )


def _run_here(invocation: Invocation, request: RunRequest) -> None:
    home = invocation.home_path
    find_access(home)  # explains why this user can't use the service
    result = run_relayed(_connect(home), request)
    if result is None:
        raise UnavailableError(
            "the command was terminated because ood has stopped", Remedy("see", "ood status")
        )
    _finish(invocation, result)


async def _run_remotely(app: str, arguments: tuple[str, ...], session: CommandContext) -> None:
    from ood.cli.apps.remote_command import RemoteCommand

    _finish(session.invocation, await RemoteCommand(session.client, app).run(arguments))


def _finish(invocation: Invocation, result: RunResult) -> None:
    """Exit as the command has.

    :raises ExitStatus: it has failed.
    """
    if result.error and result.status:
        invocation.output.remark(f"{result.error}; {result.hint}")
    elif result.error:
        raise WorkerError(result.error, result.hint)
    if result.status:
        raise ExitStatus(result.status)


def _connect(home: Path) -> socket.socket:
    try:
        return connect(home / COMMANDS_SOCKET)
    except ConnectionRefusedError:
        raise not_running_error(home) from None
    except OSError as error:
        reason = f"can't connect to {home / COMMANDS_SOCKET}: {error.strerror}"
        raise UnavailableError(
            reason, Remedy("to repair the service", "sudo ood install")
        ) from None
