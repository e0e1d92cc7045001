"""Makes a built release independent of its location and of the app's download cache.

Backups, clones and other servers get the release without that cache.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from ood.common import userfiles
from ood.common.background import InThread, wait_shielded
from ood.deploy.releases.steps import BuildContext, StepRunner
from ood.errors import ReleaseError
from ood.model.data.persistent_files import DOWNLOADS, PACKAGES
from ood.system.usertree import UserTree

ROUNDS_MAX = 100
"""Longest chain of links between downloads; dependencies are rarely nested 20 deep."""
PATHS_PER_COPY = 200
"""Arguments of one cp, which stay well below the kernel's limit."""


async def make_self_contained(steps: StepRunner, base: str, in_thread: InThread) -> None:
    """Copy linked files from the download cache into a release, and make its links relative.

    :param base: directory where packages are installed, relative to the release.
    :raises ReleaseError: that failed.
    """
    context = steps.context
    copies = Path(context.target, base, PACKAGES, DOWNLOADS)
    copied: set[str] = set()
    for _ in range(ROUNDS_MAX):
        missing = sorted(await wait_shielded(in_thread(_relink, context, copies)) - copied)
        if not missing:
            return
        if not copied:
            steps.begin("copying linked downloads into the release")
            await steps.run(("mkdir", "-p", "--", str(copies)))
        copy = ("cp", "-a", "--remove-destination", "--parents", "-t", str(copies), "--")
        for start in range(0, len(missing), PATHS_PER_COPY):
            paths = missing[start : start + PATHS_PER_COPY]
            await steps.run((*copy, *paths), directory=context.cache)
        copied.update(missing)
    raise ReleaseError(f"the release's links into {context.cache} are nested too deeply")


def _relink(context: BuildContext, copies: Path) -> set[str]:
    """Redirect links from the cache to ``copies``; return the paths in the cache that they need."""
    needed = set()
    try:
        with UserTree(Path(context.target), context.account) as release:
            for link, text in list(_links(release)):
                old = new = Path(os.path.normpath((release.path / link).parent / text))
                if old.is_relative_to(context.cache):
                    new = copies / old.relative_to(context.cache)
                if new.is_relative_to(copies):
                    needed.add(_with_dependencies(new.relative_to(copies)))
                if new != old or (os.path.isabs(text) and new.is_relative_to(release.path)):
                    replace_link(release, link, new)
    except OSError as error:
        reason = f"can't update the release's links: {error.strerror}"
        raise ReleaseError(reason, "is the disk full?") from None
    return {str(path) for path in needed if userfiles.exists(context.cache / path)}


def _links(release: UserTree) -> Iterator[tuple[str, str]]:
    for path, entry in release.scan():
        if entry.is_symlink() and (text := release.link_text(path)):
            yield path, text


def _with_dependencies(path: Path) -> Path:
    """Widen a path in a package to its ``node_modules``, where Node finds the dependencies."""
    parts = path.parts
    return Path(*parts[: parts.index(PACKAGES) + 1]) if PACKAGES in parts else path


def replace_link(release: UserTree, link: str, target: Path) -> None:
    """Atomically replace a link with a relative one to ``target``."""
    fresh, text = release.unused_path(link), release.relative(link, target)
    with release.parent(fresh) as (directory, name):
        if os.fstat(directory).st_uid == 0:  # it is read-only, and so the link is root's
            os.symlink(text, name, dir_fd=directory)
        else:
            release.symlink(fresh, text)
        os.rename(name, os.path.basename(link), src_dir_fd=directory, dst_dir_fd=directory)
