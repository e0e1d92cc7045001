"""Passes installed packages and build caches from one build to the next.

====================================  ======================================================
``apps/APP/reuse/PLACE/packages/``    see :mod:`.package_cache`
``apps/APP/reuse/PLACE/caches/``      see :mod:`.buildcaches`
====================================  ======================================================

PLACE stands for a directory in which packages are installed. Only ood's user can enter ``reuse``.
All of this only saves time, so a disk error never fails a build.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import TypeVar

from twisted.logger import Logger

from ood.common.background import InThread, wait_shielded
from ood.deploy.releases.buildcaches import BuildCaches
from ood.deploy.releases.package_cache import PackageCache
from ood.system.accounts import SystemUser

DIRECTORY = "reuse"

T = TypeVar("T")


class BuildReuse:
    """One build's access to the packages and caches that earlier builds have left.

    :param release: its directory.
    :ivar read_only: whether the release will be read-only, so that it may share the kept packages.
    :ivar fresh: whether it is to take nothing over.
    :ivar sources: identifies its sources, and the release that it is to follow.
    :ivar is_used: whether it has got anything.
    """

    log = Logger()

    def __init__(
        self,
        release: Path,
        account: SystemUser,
        in_thread: InThread,
        *,
        read_only: bool,
        fresh: bool,
    ) -> None:
        self._directory = release.parents[1] / DIRECTORY
        self._release, self._account = release, account
        self._in_thread = in_thread
        self._packages: dict[str, PackageCache] = {}
        self.read_only, self.fresh = read_only, fresh
        self.sources = ""
        self.is_used = False

    async def attempt(self, work: Callable[[], T]) -> T | None:
        """Run ``work`` in a thread; return None if the disk refuses it."""
        try:
            result: T = await wait_shielded(self._in_thread(work))
        except OSError as error:
            self.log.warn("{path}: {error}", path=str(self._directory), error=str(error))
            for staging in self._directory.glob("*/packages/staging"):
                await wait_shielded(self._in_thread(shutil.rmtree, staging, True))
            return None
        return result

    def _place(self, base: str) -> Path:
        self._directory.mkdir(exist_ok=True, mode=0o700)
        return self._directory / hashlib.sha256(os.fsencode(base)).hexdigest()[:16]

    async def packages(
        self, base: str, facts: Iterable[str], env: Mapping[str, str]
    ) -> PackageCache | None:
        """Return the kept packages for an installation that is about to begin in ``base``."""

        def surveyed() -> PackageCache:
            directory = self._place(base) / "packages"
            kept = PackageCache(directory, self._release, self._account, links=self.read_only)
            kept.survey(base, (*facts, base), env, self.sources)
            self._packages[base] = kept
            return kept

        return await self.attempt(surveyed)

    def caches(self, base: str, projects: Collection[str]) -> BuildCaches | None:
        """Return the caches of the ``projects`` that are built with the packages of ``base``."""
        kept = self._packages.get(base)
        if kept is None:
            return None
        directory = kept.directory.with_name("caches")
        return BuildCaches(directory, self._release, self._account, projects, kept.inputs.key)

    def has_tools(self, base: str) -> bool:
        """Whether development dependencies may have been installed in ``base``."""
        return base not in self._packages or self._packages[base].inputs.has_tools

    @property
    def has_scripts(self) -> bool:
        """Whether the project has install scripts of its own."""
        return any(kept.inputs.has_scripts for kept in self._packages.values())

    @property
    def package_trees(self) -> list[Path]:
        """The kept packages that are those of this build."""
        return [kept.tree for kept in self._packages.values() if kept.record is not None]

    @property
    def has_links(self) -> bool:
        """Whether the build has got files of packages that it can't change."""
        return any(kept.has_links for kept in self._packages.values())

    async def note_writes(self) -> None:
        """Record which packages the build has changed; call this before any are removed."""
        for kept in self._packages.values():
            await self.attempt(kept.note_writes)

    async def forget_writes(self) -> None:
        """Give the next build copies instead of hard links, which may have caused a failure."""
        for kept in self._packages.values():
            await self.attempt(kept.forget_writes)

    async def conclude(self) -> None:
        """Record that the build has succeeded, and drop the caches that it didn't use."""
        for kept in self._packages.values():
            await self.attempt(partial(kept.conclude, learns=not self.fresh))
        used = {kept.directory.parent for kept in self._packages.values()}
        unused = [kept.directory for kept in self._packages.values() if kept.record is None]
        for path in (*unused, *set(self._directory.glob("*")) - used):
            await self.attempt(partial(shutil.rmtree, path, ignore_errors=True))
