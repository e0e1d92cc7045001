"""Downloads, unpacks and removes versions of Node.js.

Each version is in ``nodes/VERSION/`` under the state directory, laid out as in Node's own archives.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from shlex import quote

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.logger import Logger

from ood.common.background import InThread, run_shielded
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.nodes.pip import PipIndex
from ood.deploy.nodes.releases import NodeReleases
from ood.deploy.nodes.wheel import link_programs, unpack
from ood.errors import Remedy, UnavailableError
from ood.model.values.node_versions import Version, format_version, parse_version
from ood.system.accounts import account_for_program, find_account
from ood.system.command import ResolvedCommand
from ood.system.runner import Runner

VERSION_SECONDS_MAX = 20.0
SYNC_SECONDS_MAX = 120.0
"""Timeout for writing a version to the disk, or removing it."""
PARTIAL = ".partial"
"""Suffix of a directory that is being unpacked."""

Progress = Callable[[str], None]
"""``progress(text)``: called with the current step, if it is slow."""

_LIBRARY = re.compile(r"loading shared libraries: (lib[\w+]+)\.so\.(\d+)")
"""The dynamic linker's message; Node 25 and later need libatomic, which small systems lack."""


class UnusableNodeError(UnavailableError):
    """A Node.js version was downloaded, but doesn't run on this machine; an older one may."""


class NodeInstaller:
    """Downloads and removes versions of Node.

    :param directory: directory of the versions; created if necessary.
    :param inherited: the service's own environment.
    """

    log = Logger()

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        in_thread: InThread,
        directory: Path,
        inherited: Mapping[str, str],
    ) -> None:
        self._runner = Runner(reactor, clock)
        self._in_thread = in_thread
        self._directory = directory
        self.releases = NodeReleases(self._runner, inherited)
        self._index = PipIndex(self._runner, inherited)
        self._lock = DeferredLock()

    def installed(self) -> list[Version]:
        found = (parse_version(name) for name in self._names() if not name.endswith(PARTIAL))
        return sorted(version for version in found if version is not None)

    def _names(self) -> list[str]:
        try:
            return os.listdir(self._directory)
        except OSError:
            return []

    async def version_of(self, node: str) -> Version | None:
        """Return the version that a Node program reports."""
        return parse_version(await self._last_line(node))

    async def _check(self, node: str, version: Version) -> None:
        """Check that a downloaded Node.js runs and has the expected version.

        :raises UnusableNodeError: the program doesn't run, or is another version.
        """
        output = await self._last_line(node)
        if parse_version(output) == version:
            return
        reason = f"Node.js {format_version(version)} doesn't run on this server"
        if library := _LIBRARY.search(output):
            name, number = library.groups()
            remedy = Remedy("install it", f"apt install {quote(name + number)}")
            raise UnusableNodeError(f"{reason}: it needs the library {name}.so.{number}", remedy)
        why = output.replace(f"{node}: ", "")
        hint = "choose an older version, or install it yourself and set node to system"
        raise UnusableNodeError(f"{reason}: {why}" if why else reason, hint)

    async def _last_line(self, node: str) -> str:
        lines: list[str] = []
        command = ResolvedCommand((node, "--version"), "/", account_for_program(node))
        _ = await self._runner.run(
            command, SYSTEM_ENVIRONMENT, seconds=VERSION_SECONDS_MAX, on_line=lines.append
        )
        return lines[-1] if lines else ""

    async def offered(self) -> dict[Version, bool]:
        """Return the available versions, and whether each is known to fix vulnerabilities.

        :raises UnavailableError: no server answers.
        """
        await self._lock.acquire()
        try:
            with self._scratch_directory() as scratch:
                try:
                    return await self.releases.versions(scratch)
                except UnavailableError as error:
                    self.log.info("asking pip for Node.js versions: {error}", error=error)
            with self._scratch_directory() as scratch:
                return dict.fromkeys(await self._index.versions(scratch), False)
        finally:
            self._lock.release()

    async def index(self) -> dict[Version, bool]:
        """Like :meth:`offered`, but only from nodejs.org or its mirror."""
        async with self._lock:
            with self._scratch_directory() as scratch:
                return await self.releases.index(scratch)

    @contextmanager
    def _scratch_directory(self) -> Iterator[Path]:
        """Yield a temporary directory for a download.

        :raises UnavailableError: it can't be created.
        """
        try:
            self._directory.mkdir(mode=0o755, parents=True, exist_ok=True)
            self._directory.chmod(0o755)  # apps' users run programs in it
            scratch = Path(tempfile.mkdtemp(prefix=".fetch-", dir=self._directory))
        except OSError as error:
            raise UnavailableError(f"can't use {self._directory}: {error.strerror}") from None
        try:
            yield scratch
        finally:
            shutil.rmtree(scratch, ignore_errors=True)

    async def fetch(self, version: Version, progress: Progress) -> None:
        """Install ``version``; concurrent calls share one download.

        :raises UnavailableError: that failed.
        """
        await self._lock.acquire()
        try:
            if version not in self.installed():
                progress(f"fetching Node.js {format_version(version)}")
                await self._install(version)
        finally:
            self._lock.release()

    async def _install(self, version: Version) -> None:
        target = self._directory / format_version(version)
        partial = target.with_name(target.name + PARTIAL)
        with self._scratch_directory() as scratch, self._scratch_directory() as pip_scratch:
            await self._remove(partial)
            try:
                await self._get(version, partial, scratch, pip_scratch)
                await self._check(str(partial / "bin/node"), version)
                await self._run("sync", "-f", str(partial))
                partial.rename(target)
            except OSError as error:
                reason = f"can't unpack Node.js {format_version(version)}: {error.strerror}"
                raise UnavailableError(reason, "is the disk full?") from None
            finally:
                await run_shielded(self._remove(partial))

    async def _get(self, version: Version, target: Path, scratch: Path, pip_scratch: Path) -> None:
        """Download a version to ``target``.

        :param scratch: a directory for downloads, as is ``pip_scratch``.
        """
        try:
            downloaded = await self.releases.download(version, scratch)
        except UnavailableError as error:
            self.log.info("asking pip for Node.js: {error}", error=error)
            wheel = await self._index.download(version, pip_scratch)
            await run_shielded(self._blocking(unpack, wheel, target))
        else:
            await run_shielded(self._blocking(take_ownership, downloaded))
            downloaded.rename(target)

    async def _blocking(self, work: Callable[..., None], *arguments: Path) -> None:
        await self._in_thread(work, *arguments)

    async def prune(self, used: Collection[str]) -> None:
        """Remove versions that are neither in ``used`` nor running."""
        names = self._names()  # ``used`` can't know a version that is still being fetched
        await self._lock.acquire()
        try:
            running = _programs()
            for name in names:
                path = self._directory / name
                if name not in used and not any(
                    program.startswith(f"{path}/") for program in running
                ):
                    await self._remove(_withdrawn(path))
        finally:
            self._lock.release()

    async def _remove(self, path: Path) -> None:
        if path.exists():
            await self._run("rm", "-rf", "--", str(path))

    async def _run(self, *argv: str) -> None:
        command = ResolvedCommand(argv, "/", find_account(None, None))
        _ = await self._runner.run(command, SYSTEM_ENVIRONMENT, seconds=SYNC_SECONDS_MAX)


def _withdrawn(path: Path) -> Path:
    """Rename a version, so that an interrupted removal doesn't leave half of it installed."""
    try:
        return path.rename(path.with_name(path.name + PARTIAL))
    except OSError:
        return path


def take_ownership(tree: Path) -> None:
    """Give ood's user the files that an unprivileged user unpacked.

    That user's processes have exited by then.
    """
    uid, gid = os.geteuid(), os.getegid()
    for directory, names, files in os.walk(tree):
        for path in (directory, *(f"{directory}/{name}" for name in (*names, *files))):
            os.chown(path, uid, gid, follow_symlinks=False)
            mode = os.lstat(path).st_mode
            if stat.S_ISREG(mode) and not mode & stat.S_IROTH:  # some files of old versions
                os.chmod(path, 0o755 if mode & stat.S_IXUSR else 0o644)
        Path(directory).chmod(0o755)  # apps' users run programs in it
    link_programs(tree)


def _programs() -> set[str]:
    """Return the programs of running processes, as far as this user may see them."""
    found = set()
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            found.add(os.readlink(f"/proc/{name}/exe"))
    return found
