"""The entry point of every helper program: reads the request, drops root, and writes the reply."""

from __future__ import annotations

import gc
import importlib
import sys
from contextlib import ExitStack
from types import ModuleType
from typing import get_type_hints

import msgspec

from ood.system.programs.protocol import HelperProgramError, Reply
from ood.system.programs.user import drop_root


def main(module_name: str, function: str, user: str, request_fd: str, reply_fd: str = "") -> int:
    """Run a helper program's function on its request; return the exit status.

    :param user: the user to switch to first, as ``UID:GID:GROUP,GROUP``; empty for no change.
    :param request_fd: the descriptor from which to read the JSON request.
    :param reply_fd: the descriptor for the JSON reply. If empty, the result is dropped, and an
        error's message and hint go to stderr.
    """
    gc.disable()  # imports leave no garbage, and looking for some would take much of a short run
    module = importlib.import_module(module_name)
    gc.freeze()
    gc.enable()
    with open(int(request_fd), "rb", closefd=False) as file:
        request = file.read()
    reply = _run(module, function, request, user)
    if reply_fd:
        with open(int(reply_fd), "wb") as output:
            output.write(msgspec.json.encode(reply))
    elif reply.error:
        for text in reply.error[:2]:
            sys.stderr.write(" ".join(text.split()) + "\n")
    return reply.error[2] if reply.error else 0


def _run(module: ModuleType, name: str, encoded: bytes, user: str) -> Reply:
    function = getattr(module, name)
    request = msgspec.json.decode(encoded, type=get_type_hints(function)["request"])  # noqa: TID251 - ood's own
    try:
        with ExitStack() as stack:
            arguments = [request]
            if hasattr(module, "prepare"):
                arguments.append(stack.enter_context(module.prepare(request)))
            if user:
                drop_root(user)
            return Reply(result=msgspec.Raw(msgspec.json.encode(function(*arguments))))
    except HelperProgramError as error:
        return Reply(error=(_printable(error.message), _printable(error.hint), error.code))


def _printable(text: str) -> str:
    """Escape the bytes of file names that aren't UTF-8."""
    return text.encode(errors="backslashreplace").decode()
