"""Sends directories to another machine with tar over ssh."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from contextlib import suppress
from typing import Any, BinaryIO

from twisted.internet.threads import deferToThread

from ood.cli.connection.ssh import SshTunnel
from ood.common import stall_detector
from ood.errors import OodError
from ood.model.data.moves import CREATE, EXTRACT, FILE_CHANGED

ACTIVITY_SECONDS = 1.0
"""Interval between checks whether the transfer has stalled."""


class TransferError(OodError):
    """An app's files couldn't be transferred to the destination of a move."""

    code = "transfer"


async def send_files(tunnel: SshTunnel, what: tuple[str, ...], directory: str) -> None:
    """Copy files into a directory on a remote server, with tar over SSH.

    :param what: the arguments of ``tar --create`` that select the files.
    :raises TransferError: the transfer failed.
    """
    pipe = _Pipe([*CREATE, *what], tunnel.command(*EXTRACT, f"--directory={directory}"))
    try:
        await deferToThread(pipe.run)
    finally:
        pipe.end()


def _wait_for_progress(source: subprocess.Popen[bytes], target: subprocess.Popen[bytes]) -> None:
    """Wait until the target has ended.

    :raises TransferError: the transfer has stalled.
    """
    sending = stall_detector.StallDetector(source.pid, time.monotonic())
    while not sending.has_stalled(time.monotonic()):
        with suppress(subprocess.TimeoutExpired):
            target.wait(ACTIVITY_SECONDS)
            return
    minutes = stall_detector.STALLED_SECONDS / 60
    raise TransferError(
        f"the destination server has accepted no files for {minutes:g} minutes",
        "check its disk and the network",
    )


class _Pipe:
    """A pipeline of two commands."""

    def __init__(self, source: list[str], target: list[str]) -> None:
        self._source = source
        self._target = target
        self._running: list[subprocess.Popen[bytes]] = []

    def run(self) -> None:
        """Wait for both commands; runs in a thread."""
        with tempfile.TemporaryFile() as stderr:
            source = self._start(self._source, stderr, stdout=subprocess.PIPE)
            target = self._start(
                self._target, stderr, stdin=source.stdout, stdout=subprocess.DEVNULL
            )
            assert source.stdout is not None
            source.stdout.close()  # so that the source gets SIGPIPE if the reader exits
            _wait_for_progress(source, target)
            statuses = source.wait(), target.wait()
            stderr.seek(0)
            lines = stderr.read().decode(errors="replace").strip().splitlines()
        if statuses[0] not in {0, FILE_CHANGED} or statuses[1]:
            reason = lines[-1] if lines else "the connection was lost"
            raise TransferError(f"not all files reached the destination server: {reason}")

    def _start(
        self, command: list[str], stderr: BinaryIO, **streams: Any
    ) -> subprocess.Popen[bytes]:
        process: subprocess.Popen[bytes] = subprocess.Popen(  # noqa: S603 - words, no shell
            command, stderr=stderr, env={**os.environ, "LC_ALL": "C"}, **streams
        )
        self._running.append(process)
        return process

    def end(self) -> None:
        for process in self._running:
            process.kill()
