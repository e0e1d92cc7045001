"""Frees disk space by removing ood's own files that are reproducible or dispensable.

It removes only what is listed here; so never an app's data, files that were set aside, snapshots or
backups.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path

from twisted.logger import Logger

from ood.common.background import InThread
from ood.common.home import StateDirectory
from ood.common.paths import NODES_DIRECTORY
from ood.common.reporting import log_on_error
from ood.control.dependencies import Dependencies
from ood.control.deploying.release_records import releases_in_use, releases_of
from ood.control.housekeeping.nodejs_versions import NodejsCommands
from ood.control.locks import AppLocks
from ood.deploy.releases import failed_build_cache, reuse
from ood.deploy.releases.files import remove_tree
from ood.model.deployment.release import Release, releases_before
from ood.store.log_file import rotated_files
from ood.system.runner import Runner
from ood.traffic import access

CACHES = (reuse.DIRECTORY, "cache-*/npm", "cache-*/yarn")
"""Directories of an app that only speed up builds. An app may need other downloads to run."""


class DiskCleanup:
    """Frees disk space: removes build caches, unused Node.js, old releases and rotated logs.

    :ivar directories: where it can free space.
    """

    log = Logger()

    def __init__(
        self,
        home: StateDirectory,
        deps: Dependencies,
        locks: AppLocks,
        nodes: NodejsCommands,
        *,
        runner: Runner,
        in_thread: InThread,
    ) -> None:
        self._home, self._deps, self._locks, self._nodes = home, deps, locks, nodes
        self._runner, self._in_thread = runner, in_thread
        # Least valuable first.
        self._steps: Sequence[tuple[Path, Callable[[], AsyncIterator[str]]]] = (
            (home.apps, self._caches),
            (home.path / NODES_DIRECTORY, self._unused_nodes),
            (home.apps, self._old_releases),
            (home.path / NODES_DIRECTORY, self._unused_nodes),
            (home.logs, self._rotated_logs),
        )
        self.directories = {str(directory) for directory, _ in self._steps}

    async def free(
        self, disk: str, directories: Collection[str], is_needed: Callable[[], Awaitable[bool]]
    ) -> list[str]:
        """Free space for as long as that is needed; return and announce what was removed.

        :param directories: those of :attr:`directories` that are on the disk.
        """
        freed: list[str] = []
        for directory, step in self._steps:
            if str(directory) in directories and await is_needed():
                freed += [item async for item in step()]
        if freed:
            text = f"the disk {disk} is getting full, so ood has removed: {', '.join(freed)}"
            self.log.warn("{text}", text=text)
            self._deps.events.publish("freed", text, disk=disk, removed=freed)
        return freed

    async def _caches(self) -> AsyncIterator[str]:
        apps = self._home.apps
        builds = failed_build_cache.FailedBuildCache(apps, self._runner, self._in_thread)
        for path in sorted((apps / failed_build_cache.DIRECTORY).glob("[!.]*")):
            await builds.discard(path.name)
            yield f"the packages of a failed build of {path.name}"
        for name in list(self._deps.store.document.apps):
            paths: list[Path] = await self._in_thread(_caches_in, apps / name)
            if paths and not self._deps.commands.releases(name):
                with log_on_error(f"can't remove the build caches of {name}"):
                    async with self._locks.housekeeping_lock(name):
                        for path in paths:
                            await remove_tree(self._runner, path)
                    yield f"the build caches of {name}"

    async def _old_releases(self) -> AsyncIterator[str]:
        for name in list(self._deps.store.document.apps):
            removed = 0
            with log_on_error(f"can't remove the old releases of {name}"):
                if await self._in_thread(_has_many, self._home.apps / name / "releases"):
                    async with self._locks.housekeeping_lock(name):
                        for release in self._superfluous(name):
                            await self._deps.releases.remove(name, release)
                            removed += 1
            if removed:
                yield f"{removed} old release{'s' * (removed > 1)} of {name}"

    def _superfluous(self, name: str) -> list[str]:
        """Return the releases that are older than the one to which a rollback returns."""
        older, document = self._older(name), self._deps.store.document
        parent = document.app(name).part_of or ""
        if parent in document.apps and (returns_to := self._older(parent)[:1]):
            # A component is rolled back with its parent, even past its own deployments.
            older = [record for record in older if record.time <= returns_to[0].time]
        in_use = releases_in_use(self._deps, name)
        return [record.name for record in older[1:] if record.name not in in_use]

    def _older(self, name: str) -> list[Release]:
        """Return the releases before the current one, newest first."""
        current = self._deps.store.document.app(name).deployed or ""
        return releases_before(current, releases_of(self._deps, name))

    async def _unused_nodes(self) -> AsyncIterator[str]:
        before = set(self._deps.nodes.present())
        with log_on_error("can't remove unused versions of Node.js"):
            await self._nodes.prune()
        for version in sorted(before - set(self._deps.nodes.present())):
            yield f"the unused Node.js {version}"

    async def _rotated_logs(self) -> AsyncIterator[str]:
        for name in await self._in_thread(_remove_rotated, self._home.logs):
            yield f"the rotated logs of {name}"


def _caches_in(directory: Path) -> list[Path]:
    return [path for pattern in CACHES for path in directory.glob(pattern)]


def _has_many(releases: Path) -> bool:
    """Whether there are more than the current release and the previous one."""
    return len(list(releases.glob("*.json"))) > 2


def _remove_rotated(logs: Path) -> list[str]:
    names: dict[str, None] = {}
    for directory in sorted(logs.glob("*")):
        for path in (*rotated_files(directory), *rotated_files(directory / access.DIRECTORY)):
            with suppress(OSError):
                path.unlink()
                names[directory.name] = None
    return list(names)
