"""Fetches projects from the npm registry, and resolves packages before they are installed."""

from __future__ import annotations

import os
from pathlib import Path

from ood.common import userfiles
from ood.deploy.archives.unpack import ArchiveLocation, unpack
from ood.deploy.core.releases import NpmSource
from ood.deploy.releases.installation import install
from ood.deploy.releases.managers import allow_all_sources
from ood.deploy.releases.steps import StepRunner
from ood.detect.building.managers import LOCK_FILES
from ood.system.command import NodeRuntime, read_manifest

ASK_SECONDS_MAX = 60.0
"""Timeout for the registry's answer about one package."""
FETCH_SECONDS_MAX = 900.0
"""Timeout for downloading the package: some have a hundred megabytes."""
QUIET = "--loglevel=error"
"""Limits npm's output to results and errors."""
LOCK = "package-lock.json"
_ARGUMENTS = ("install", "--package-lock-only", "--ignore-scripts", "--no-audit", "--no-fund")


async def unpack_project(source: NpmSource, steps: StepRunner, runtime: NodeRuntime) -> bool:
    """Unpack an npm package as the release's source; return False if it has a ``bin``.

    A package without one is a whole project with a start script, whose lock file and settings would
    be ignored if it were installed as a dependency.

    :raises ReleaseError: the registry doesn't have it.
    """
    spec = f"{source.name}@{source.version or 'latest'}"
    steps.begin(f"looking for {spec}")
    npm, cache = runtime.npm(), steps.context.cache
    if await steps.run((*npm, "view", QUIET, spec, "bin"), ASK_SECONDS_MAX, directory=cache):
        return False
    steps.begin(f"fetching {spec}")
    fetched = await steps.run((*npm, "pack", QUIET, spec), FETCH_SECONDS_MAX, directory=cache)
    archive = os.path.join(cache, os.path.basename(fetched[-1]))
    context = steps.context
    await steps.run(("rm", "--", "package.json"), ASK_SECONDS_MAX)
    await unpack(
        steps.runner, ArchiveLocation(archive, spec), context.target, context.account, context.env
    )
    await steps.run(("rm", "--", archive), ASK_SECONDS_MAX)
    return True


def lacks_lock_file(directory: Path) -> bool:
    """Whether the versions to install are not pinned by a lock file."""
    manifest = read_manifest(str(directory))
    if not (manifest.get("dependencies") or manifest.get("devDependencies")):
        return False
    return not any(userfiles.is_file(directory / name) for name in LOCK_FILES)


async def write_lock_file(steps: StepRunner, runtime: NodeRuntime, directory: str = "") -> None:
    """Write a lock file with npm before the Node version is chosen.

    :param directory: path relative to the release.
    :raises ReleaseError: that failed, for example because there is no such package.
    """
    allow_all_sources(steps, runtime, directory)
    command, step = (*runtime.npm(), *_ARGUMENTS), "resolving dependencies"
    await install(steps, command, step, directory=directory)
