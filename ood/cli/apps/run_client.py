"""The client's end of the protocol in :mod:`ood.model.apps.run_protocol`."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from ood.cli.apps.relay import RelayedStream, open_pty, output_stream, relay
from ood.common.paths import short_socket_address
from ood.model.apps.run_protocol import (
    INTERRUPT,
    SIGNALLED,
    TERMINAL_VARIABLES,
    RunRequest,
    RunResult,
    SshLogin,
)

ENDING_SIGNALS = (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


class SignalledError(Exception):
    """A signal has ended this process's part, and thereby the command."""


def terminal_variables() -> dict[str, str]:
    return {name: os.environ[name] for name in TERMINAL_VARIABLES if name in os.environ}


def has_terminal() -> bool:
    return _is_foreground() and os.isatty(1)


def connect(path: Path) -> socket.socket:
    """Connect to a socket for commands.

    :raises OSError: that failed.
    """
    _open_closed_streams()
    service = socket.socket(socket.AF_UNIX)
    try:
        with short_socket_address(path) as address:
            service.connect(address)
    except OSError:
        service.close()
        raise
    return service


def run_relayed(service: socket.socket, request: RunRequest | SshLogin) -> RunResult | None:
    """Send a request, and relay the command's input and output; return None if ood has stopped."""
    answer = bytearray()

    def note(data: bytes) -> bytes:
        answer.extend(data)
        return b""

    try:
        with service, ExitStack() as stack:
            _handle_signals(stack, service)
            descriptors, streams = _open_streams(stack, terminal=request.terminal)
            try:
                with suppress(ConnectionError):  # its answer says why
                    line = msgspec.json.encode(request) + b"\n"
                    service.sendall(line[socket.send_fds(service, [line], descriptors) :])
            finally:
                for descriptor in {*descriptors}:
                    os.close(descriptor)
            relay([*streams, RelayedStream(service.fileno(), -1, note)], outlasts_readers=True)
    except SignalledError as error:
        return RunResult(status=SIGNALLED + error.args[0])
    return msgspec.json.decode(answer, type=RunResult) if answer else None  # noqa: TID251 - the service's answer


def _open_closed_streams() -> None:
    """Keep other descriptors from taking the number of a closed standard stream."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)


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
        raise SignalledError(number)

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
