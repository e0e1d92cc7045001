"""The declaration of a helper program, and the messages between it and its caller.

Request and reply are JSON, each on a descriptor of its own. That keeps secrets out of the process
list, and leaves standard input and output to streams such as dumps. Every program imports this
module, so it imports little itself.
"""

from __future__ import annotations

from typing import Generic, TypeVar

import msgspec

FAILED = 1
"""Error code of a failure that needs no special handling."""
REPLY_BYTES_MAX = 64 << 20
"""Default limit of a reply, which the service decodes: enough to describe 100,000 tables."""

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")


class HelperProgram(msgspec.Struct, Generic[RequestT, ResultT], frozen=True):
    """A function of ood that runs in a process of its own, as the user that its caller names.

    The function takes a ``request``, and returns its result or raises :class:`HelperProgramError`.
    If its module defines ``prepare(request)``, that context manager is entered before root is
    dropped, and its value is the function's second argument. It may open ood's files, but must not
    read untrusted data.

    :ivar title: the subject of messages, such as ``the source analysis``.
    :ivar module: the dotted name, so that callers needn't import the module.
    """

    title: str
    module: str
    request: type[RequestT]
    result: type[ResultT]
    function: str = "main"
    reply_bytes_max: int = REPLY_BYTES_MAX


class HelperProgramError(Exception):
    """The failure of a helper program: raised in the program, and again in its caller.

    :ivar code: identifies a failure that the caller handles specially; also the exit status.
    :ivar lines: in the caller, the program's last lines of error output.
    """

    lines: tuple[str, ...] = ()

    def __init__(self, message: str, hint: str = "", code: int = FAILED) -> None:
        super().__init__(message)
        self.message, self.hint, self.code = message, hint, code


class Reply(msgspec.Struct, frozen=True, kw_only=True):
    """A helper program's reply: its result as JSON, or its error's message, hint and code."""

    result: msgspec.Raw = msgspec.Raw(b"null")
    error: tuple[str, str, int] | None = None
