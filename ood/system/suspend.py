"""Suspends processes, and resumes them even if ood is killed meanwhile."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress

import psutil

from ood.common.system import SYSTEM_ENVIRONMENT

_RESUME = 'while read -r line; do ids=$line; done; [ -z "$ids" ] || kill -s CONT -- $ids'
"""Shell script that resumes those on the last line: ``read`` fails when ood exits in any way."""


class ResumeOnExit:
    """A process that resumes others when it is closed, or ood exits."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(  # noqa: S603 - a constant
            ("/bin/sh", "-c", _RESUME),
            stdin=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            cwd="/",
            env=SYSTEM_ENVIRONMENT,
            start_new_session=True,
        )

    def cover(self, targets: Iterable[int]) -> None:
        """Replace the processes to resume; a negative number is a process group."""
        assert self._process.stdin is not None
        self._process.stdin.write(f"{' '.join(map(str, targets))}\n".encode())

    def close(self) -> None:
        self._process.communicate()


def suspend(targets: Sequence[int]) -> None:
    """Stop processes or groups. List parents first, or a shell sees its job stop."""
    _signal(targets, signal.SIGSTOP)


def resume(targets: Sequence[int]) -> None:
    _signal(reversed(targets), signal.SIGCONT)


def _signal(targets: Iterable[int], signum: signal.Signals) -> None:
    for target in targets:
        with suppress(ProcessLookupError):
            os.kill(target, signum)


@contextmanager
def suspend_processes(workers: Sequence[int]) -> Iterator[None]:
    """Suspend processes and their descendants during the block."""
    pids: list[int] = []
    for pid in workers:
        with suppress(psutil.NoSuchProcess):
            pids += (pid, *(child.pid for child in psutil.Process(pid).children(recursive=True)))
    if not pids:
        yield
        return
    with closing(ResumeOnExit()) as watcher:
        watcher.cover(pids)
        suspend(pids)
        yield
