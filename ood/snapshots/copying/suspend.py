"""Suspends an app's processes, so that several of its files can be copied at the same moment."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

import psutil

from ood.common.system import SYSTEM_ENVIRONMENT

_RESUME = 'read -r _; kill -CONT "$@"'
"""Shell script that resumes the processes: ``read`` returns when ood exits, even on SIGKILL."""


@contextmanager
def suspend_processes(workers: Sequence[int]) -> Iterator[None]:
    """Suspend processes and their descendants during the block.

    They are resumed even if ood is killed meanwhile.
    """
    processes: list[psutil.Process] = []
    for pid in workers:
        with suppress(psutil.NoSuchProcess):
            worker = psutil.Process(pid)
            processes += (worker, *worker.children(recursive=True))
    if not processes:
        yield
        return
    command = ("/bin/sh", "-c", _RESUME, "sh", *(str(process.pid) for process in processes))
    with subprocess.Popen(  # noqa: S603 - numbers
        command, stdin=subprocess.PIPE, cwd="/", env=SYSTEM_ENVIRONMENT, start_new_session=True
    ) as watcher:
        try:
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.suspend()
            yield
        finally:
            watcher.communicate(b"\n")
