"""The etcd process that ood runs."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.etcd.files import CONFIGURATION, EtcdFiles
from ood.cluster.etcd.options import Options, environment
from ood.common.background import Background, deferred
from ood.common.daemons import RunningProcess, running_in, start_program
from ood.common.programs import run_program
from ood.errors import ConflictError, OodError, StartupError

PROGRAM = "etcd"
FIRST_PAUSE_SECONDS = 0.5
"""Pause before etcd is restarted; doubled after each early end."""
LONGEST_PAUSE_SECONDS = 30.0
STEADY_SECONDS = 60.0
"""Uptime after which an end isn't early."""
BEGIN_SECONDS = 5.0
"""Uptime after which it is believed to run."""
TEND_SECONDS = 60.0
"""Interval of updating its log and certificates."""
OLDEST = (3, 4)
"""The first version with learners."""
VERSION_SECONDS = 20.0
"""Timeout of determining the version on a busy machine."""
_VERSION = re.compile(r"(\d+)\.(\d+)")


class NoEtcdError(StartupError):
    """This machine doesn't have etcd."""

    code = "no_etcd"


def find_program() -> str:
    """:raises NoEtcdError: this machine doesn't have it."""
    program = shutil.which(PROGRAM)
    if program is None:
        raise NoEtcdError(f"there is no program {PROGRAM}", "install it: apt install etcd-server")
    return program


def check_version(program: str) -> None:
    """Check that an etcd is new enough; blocks.

    :raises ConflictError: it isn't.
    """
    try:
        done = run_program([program, "--version"], timeout=VERSION_SECONDS)
    except subprocess.TimeoutExpired:
        raise ConflictError(f"{program} doesn't report its version", "is it really etcd?") from None
    found = _VERSION.search(done.stdout)
    if found and tuple(map(int, found.groups())) < OLDEST:
        raise ConflictError(
            f"this machine's etcd is {found[0]}, and ood needs 3.4 or newer",
            "install a newer one; Debian 12 and Ubuntu 24.04 have it",
        )


class EtcdProcess(Service):
    """Keeps etcd running.

    When ood is only replaced, this service must not be stopped: the next version adopts its etcd.
    When ood ends, it is stopped last, after everything that uses etcd.

    :param certificates: the directory with the files of :mod:`ood.cluster.membership.identity`.
    :param directory: etcd's working directory with its data; created if missing.
    :param options: ``options.members`` is required to create or join a cluster: a machine that has
        lost its data must not create another cluster.
    :ivar trouble: why it doesn't run; empty if it does.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        certificates: Path,
        directory: Path,
        options: Options,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._certificates = certificates
        self._directory = directory
        self._options = options
        self._process: RunningProcess | None = None
        self._files: EtcdFiles | None = None
        self._background = Background()
        self._reloading = False
        self.trouble = ""

    def startService(self) -> None:
        """Adopt a running etcd, or start one."""
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("running etcd", self._run())

    def tend(self) -> None:
        """Update its certificates, and the list of revoked ones."""
        if self._files is not None:
            self._files.tend()

    async def reload(self) -> None:
        """Restart etcd if it has to trust other CAs."""
        if self._files is not None and self._process is not None and self._files.trusts_others:
            self._reloading = True
            await self._process.end(self._clock)

    @deferred
    async def stopService(self) -> None:
        """Stop it; fire when it has ended."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        if self._process is not None:
            await self._process.end(self._clock)
        await self._background.stop()

    async def _run(self) -> None:
        pause = FIRST_PAUSE_SECONDS
        while self.running:
            began = self._clock.seconds()
            try:
                await self._run_once()
            except (OSError, OodError) as error:
                self.trouble = str(error)
            if not self.running:
                return
            if self._reloading:
                self._reloading, self.trouble = False, ""
                continue
            if self._clock.seconds() - began >= STEADY_SECONDS:
                pause = FIRST_PAUSE_SECONDS
            self.log.error(
                "etcd does not run: {why}; next attempt in {pause} s", why=self.trouble, pause=pause
            )
            await deferLater(self._clock, pause)
            pause = min(2 * pause, LONGEST_PAUSE_SECONDS)

    async def _run_once(self) -> None:
        """Start etcd, or adopt a running one, and wait for its end.

        :raises OodError: it can't be started.
        """
        self._files = files = EtcdFiles(self._certificates, self._directory)
        self._process = await self._adopted(files) or self._started(files)
        pause = BEGIN_SECONDS
        while self._process.running:
            try:
                await self._process.ended().addTimeout(pause, self._clock)
            except TimeoutError:
                self.trouble, pause = "", TEND_SECONDS
            files.tend()
        reason = files.reason()
        self.trouble = f"it has ended{reason and f' ({reason})'}; see {files.log}"

    async def _adopted(self, files: EtcdFiles) -> RunningProcess | None:
        """Return a running etcd of an earlier version or run of ood, if its configuration is
        right.
        """
        process = running_in(self._reactor, self._directory)
        if process is None:
            return None
        fits = self._options.configuration().items() <= files.configuration().items()
        if fits and not files.trusts_others:
            return process
        await process.end(self._clock)
        return None

    def _started(self, files: EtcdFiles) -> RunningProcess:
        program = find_program()
        first = {} if files.has_data else self._first_configuration()
        files.configure({**self._options.configuration(), **first})
        files.refresh_authorities()
        log = files.open_log()
        try:
            process = start_program(
                self._reactor,
                [program, f"--config-file={CONFIGURATION}"],
                environment(os.environ.get("PATH", os.defpath)),
                files.path,
                output=log,
                user=files.user,
            )
        finally:
            os.close(log)
        process.note(files.path)
        return process

    def _first_configuration(self) -> dict[str, Any]:
        if not self._options.members:
            raise StartupError(
                f"{self._directory} has lost its data",
                "have another machine remove this one from the cluster, then join it again",
            )
        return self._options.first_configuration()
