"""``ood run`` and ``ood shell``: the service starts the command, and this process relays."""

from __future__ import annotations

import os
import shutil
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from shlex import join

import click
import msgspec

from ood.cli.apps.relay import RelayedStream, open_pty, output_stream, relay
from ood.cli.connection.access import find_access, not_running_error
from ood.cli.help import OodCommand
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import ExitStatus, Invocation, LocalOnlyError
from ood.common.paths import COMMANDS_SOCKET, short_socket_address
from ood.common.system import SYSTEM_PATH
from ood.errors import Remedy, UnavailableError, WorkerError
from ood.model.apps.run_protocol import INTERRUPT, SIGNALLED, RunRequest, RunResult

PASSED = ("TERM", "COLORTERM", "NO_COLOR")
"""The only variables of the administrator that a command gets."""
ENDING_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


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
    app doesn't have to be running. The exit status is that of the command.
    """
    if not arguments:
        raise click.UsageError("the command is missing")
    _check_usable(invocation, ("run", app, "--", *arguments))
    _run(invocation, app, arguments, {})


@command("shell", "ood shell example.com", "ood shell example.com < script.sh")
@click.argument("app", type=APP)
def shell_command(invocation: Invocation, app: str) -> None:
    """Open a shell in an app's environment, like ood run."""
    _check_usable(invocation, ("shell", app))
    # The app can write to its home, so the shell reads no files there, and leaves no history.
    has_bash = shutil.which("bash", path=SYSTEM_PATH) is not None
    shell = ("bash", "--norc") if has_bash else ("sh",)
    _run(invocation, app, shell, {"PS1": f"{app}$ ", "HISTFILE": os.devnull})


def _check_usable(invocation: Invocation, words: Sequence[str]) -> None:
    if invocation.output.json:
        raise click.UsageError(
            "--json isn't supported here: the command's output is passed through"
        )
    if invocation.is_by_url:
        invocation.require_local(words[0])
    if invocation.host is not None:
        command = join(("ssh", "-t", invocation.host, join(("ood", *words))))
        reason = "an app's commands can only be run on the server itself"
        raise LocalOnlyError(reason, Remedy("run it there", command))


def _run(
    invocation: Invocation, app: str, arguments: tuple[str, ...], env: Mapping[str, str]
) -> None:
    """Have the service run a command in an app's environment, and relay its input and output.

    :raises ExitStatus: the command has failed.
    """
    home = invocation.home_path
    find_access(home)  # explains why this user can't use the service
    _open_closed_streams()
    passed = {name: os.environ[name] for name in PASSED if name in os.environ}
    terminal = _is_foreground() and os.isatty(1)
    order = RunRequest(app=app, arguments=arguments, env={**passed, **env}, terminal=terminal)
    answer = bytearray()

    def note(data: bytes) -> bytes:
        answer.extend(data)
        return b""

    with ExitStack() as stack:
        service = stack.enter_context(_connect(home))
        _handle_signals(stack, service)
        descriptors, streams = _open_streams(stack, terminal=terminal)
        try:
            with suppress(ConnectionError):  # its answer says why
                line = msgspec.json.encode(order) + b"\n"
                service.sendall(line[socket.send_fds(service, [line], descriptors) :])
        finally:
            for descriptor in {*descriptors}:
                os.close(descriptor)
        relay([*streams, RelayedStream(service.fileno(), -1, note)], outlasts_readers=True)
    if not answer:
        raise UnavailableError(
            "the command was terminated because ood has stopped", Remedy("see", "ood status")
        )
    end = msgspec.json.decode(answer, type=RunResult)  # noqa: TID251 - the service's answer
    if end.error and end.status:
        invocation.output.remark(f"{end.error}; {end.hint}")
    elif end.error:
        raise WorkerError(end.error, end.hint)
    if end.status:
        raise ExitStatus(end.status)


def _open_closed_streams() -> None:
    """Keep other descriptors from taking the number of a closed standard stream."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)


def _connect(home: Path) -> socket.socket:
    service = socket.socket(socket.AF_UNIX)
    try:
        with short_socket_address(home / COMMANDS_SOCKET) as address:
            service.connect(address)
    except OSError as error:
        service.close()
        if isinstance(error, ConnectionRefusedError):
            raise not_running_error(home) from None
        reason = f"can't connect to {home / COMMANDS_SOCKET}: {error.strerror}"
        raise UnavailableError(
            reason, Remedy("if an older version of ood is still running", "sudo ood install")
        ) from None
    return service


def _is_foreground() -> bool:
    """Whether standard input is a terminal that this process may read."""
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return os.isatty(0)  # it isn't the controlling one, as under su -c


def _handle_signals(stack: ExitStack, service: socket.socket) -> None:
    """Pass Ctrl-C on. Other signals end this process, and thereby the command."""

    def interrupt(*_: object) -> None:
        with suppress(OSError):
            service.send(INTERRUPT)

    def end(number: int, _: object) -> None:
        raise ExitStatus(SIGNALLED + number)

    for number in (signal.SIGINT, *ENDING_SIGNALS):
        handler: Callable[[int, object], None] = interrupt if number == signal.SIGINT else end
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            stack.callback(signal.signal, number, signal.signal(number, handler))


def _open_streams(stack: ExitStack, *, terminal: bool) -> tuple[list[int], list[RelayedStream]]:
    """Return the command's three descriptors, and the streams that connect them to ours."""
    if terminal:
        inner, streams = stack.enter_context(open_pty())
        if os.isatty(2):
            return [inner] * 3, streams
        errors, stream = _output_pipe(stack, 2)
        return [inner, inner, errors], [*streams, stream]
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    end_input = _closer(stack, writer)
    streams = []
    if os.isatty(0) and not _is_foreground():
        end_input()
    else:
        streams.append(RelayedStream(0, writer, ended=end_input, awaited=False))
    output, stream = _output_pipe(stack, 1)
    streams.append(stream)
    if os.path.sameopenfile(1, 2):  # one pipe keeps the order
        return [reader, output, output], streams
    errors, stream = _output_pipe(stack, 2)
    return [reader, output, errors], [*streams, stream]


def _output_pipe(stack: ExitStack, target: int) -> tuple[int, RelayedStream]:
    reader, writer = os.pipe()
    stream = output_stream(reader, target)
    stream.ended = _closer(stack, reader)  # as after "| head", the command gets SIGPIPE
    return writer, stream


def _closer(stack: ExitStack, descriptor: int) -> Callable[[], None]:
    """Return a function that closes a descriptor before ``stack`` would."""
    own = stack.enter_context(ExitStack())
    own.callback(os.close, descriptor)
    return own.close
