"""The protocol of ``ood run`` and of SSH logins, on Unix sockets that only they can reach.

The client sends its request as one line of JSON, together with three descriptors for the
command's standard streams. Each further line interrupts the command, and closing the socket ends
it. The service answers with a :class:`RunResult` when no process of the command is left.
"""

from __future__ import annotations

import os
from typing import Final, Literal

import msgspec

INTERRUPT = b"\n"
"""Has the effect of Ctrl-C."""
SIGNALLED = 128
"""Added to a signal's number for the status of a command that it killed, as shells do."""
TERMINAL_VARIABLES = ("TERM", "COLORTERM", "NO_COLOR")
"""The only variables of its user that a command gets."""
APP_VARIABLE = "LC_OOD_APP"
"""Chooses among an SSH key's apps. By default, sshd accepts only the locale's variables."""
SSH_PORT = 22
KEY_COMMANDS = (
    "an SSH key can use ood restart, ood log, ood status, ood database shell and ood database dump"
)
NEVER: Final = "never"
WHEN_IDLE: Final = "idle"
ALWAYS: Final = "always"


class RunRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to execute a command in an app's environment.

    :ivar env: variables that describe the terminal; the app's own take precedence.
    :ivar overrides: variables that take precedence over the app's.
    :ivar terminal: whether the first descriptor is a terminal for the command to control.
    :ivar yields: whether an upgrade of ood ends it, instead of waiting for it.
    """

    app: str
    arguments: tuple[str, ...]
    env: dict[str, str] = {}
    overrides: dict[str, str] = {}
    terminal: bool = False
    yields: Literal["never", "idle", "always"] = NEVER


def as_shell(request: RunRequest) -> RunRequest:
    """Return the request for a shell. It leaves no history, which the app could read."""
    env = {**request.env, "PS1": f"{request.app}$ ", "HISTFILE": os.devnull}
    return msgspec.structs.replace(
        request, env=env, yields=WHEN_IDLE if request.terminal else NEVER
    )


class SshLogin(msgspec.Struct, frozen=True, kw_only=True):
    """A request from the login shell of the SSH account.

    :ivar secret: identifies the key that sshd has accepted.
    :ivar command: what the SSH client has asked for; empty for a shell.
    :ivar app: empty if the client hasn't chosen one.
    :ivar address: the client's IP address.
    :ivar port: the port to which it has connected.
    """

    secret: str
    command: bytes = b""
    app: str = ""
    address: str = ""
    port: int = SSH_PORT
    env: dict[str, str] = {}
    terminal: bool = False


def ssh_options(port: int, app: str) -> str:
    """Return the options, each after a space, with which ssh and sftp choose a port and an app."""
    options = "" if port == SSH_PORT else f" -o Port={port}"
    return f"{options} -o SetEnv={APP_VARIABLE}={app}" if app else options


class RunResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a command that ran as an app.

    :ivar status: the command's exit status; it may be 0 despite an ``error``.
    :ivar error: why ood didn't start the command, has ended it, or knows it to have failed.
    :ivar hint: what to do about the error.
    """

    status: int = 0
    error: str = ""
    hint: str = ""


class CommandOutput(msgspec.Struct, frozen=True, kw_only=True):
    """What a command has printed since its output was last read.

    :ivar result: null until the command has ended and all of its output has been read.
    """

    stdout: bytes = b""
    stderr: bytes = b""
    result: RunResult | None = None
