"""The protocol of ``ood run``, on a Unix socket that only the service's own user can reach.

The client sends a :class:`RunRequest` as one line of JSON, together with three descriptors for
the command's standard streams. Each further line interrupts the command, and closing the socket
ends it. The service answers with a :class:`RunResult` when no process of the command is left.
"""

from __future__ import annotations

import msgspec

INTERRUPT = b"\n"
"""Has the effect of Ctrl-C."""
SIGNALLED = 128
"""Added to a signal's number for the status of a command that it killed, as shells do."""


class RunRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request from ``ood run`` to execute a command in an app's environment.

    :ivar env: variables that describe the terminal; the app's own take precedence.
    :ivar terminal: whether the first descriptor is a terminal for the command to control.
    """

    app: str
    arguments: tuple[str, ...]
    env: dict[str, str] = {}
    terminal: bool = False


class RunResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a command started with ``ood run``.

    :ivar status: the command's exit status, which is 0 with any error but a lack of memory.
    :ivar error: why ood didn't start the command, or has ended it.
    """

    status: int = 0
    error: str = ""
    hint: str = ""
