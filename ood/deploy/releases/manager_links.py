"""Repairs restored releases that an earlier ood built, which only link to their package manager."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

from ood.common import userfiles
from ood.deploy.releases.selfcontained import replace_link
from ood.detect.core.plan import PackageManager
from ood.system.command import OWN_PROGRAMS
from ood.system.usertree import UserTree

LINKED_MANAGERS = ("pnpm", "yarn", "bun")
_CACHED = re.compile(r"/cache-\d+/(?P<path>managers/\w+@(?P<version>\w[\w.+-]*)/.+)", re.ASCII)


async def repair_manager_links(
    release: UserTree,
    directory: str,
    cache: Path,
    fetch: Callable[[PackageManager], Awaitable[str]],
) -> None:
    """Point a restored release's links to pnpm, Yarn or Bun at their present location.

    :param directory: the app's directory, relative to the release.
    :param cache: the app's present download cache.
    :param fetch: downloads a manager into that cache, and returns its program.
    """
    for link, text in _links(release, Path(directory)):
        if cached := _CACHED.search(text):
            program = cache / cached["path"]
            if not userfiles.exists(program):
                program = Path(await fetch(PackageManager(link.name, cached["version"])))
            replace_link(release, str(link), program)
        elif among_sources := text.partition(f"/releases/{release.path.name}/")[2]:
            replace_link(release, str(link), release.path / among_sources)


def _links(release: UserTree, directory: Path) -> Iterator[tuple[Path, str]]:
    for package in (directory, *directory.parents):
        for link in (package / OWN_PROGRAMS / name for name in LINKED_MANAGERS):
            if text := release.link_text(str(link)):
                yield link, text
