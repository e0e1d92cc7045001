"""Run code in a child process with only the privileges of an edge."""

from __future__ import annotations

import os
import pickle
from collections.abc import Callable
from typing import Any

from ood.proxy.process.privileges import drop_privileges, proxy_user


def forked(work: Callable[[], None]) -> int:
    """Run ``work`` in a child process; return its pid, which the caller must wait for."""
    pid = os.fork()
    if pid == 0:
        try:
            work()
        finally:
            os._exit(0)
    return pid


def as_proxy_process(ask: Callable[..., Any], *arguments: Any) -> Any:
    """Call ``ask(*arguments)`` without privileges; return its result or its ``OSError``."""
    reader, writer = os.pipe()

    def work() -> None:
        drop_privileges(proxy_user())
        try:
            found = ask(*arguments)
        except OSError as error:
            found = error
        os.write(writer, pickle.dumps(found))

    pid = forked(work)
    os.close(writer)
    with open(reader, "rb") as file:
        data = file.read()
    os.waitpid(pid, 0)
    return pickle.loads(data)
