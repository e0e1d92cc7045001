"""Fetches projects from the npm registry, and resolves packages before they are installed."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import TypeVar

import msgspec

from ood.common import userfiles
from ood.deploy.archives.unpack import ArchiveLocation, unpack
from ood.deploy.core.refs import PackageListing, resolve_npm
from ood.deploy.core.releases import NpmSource
from ood.deploy.releases.installation import install
from ood.deploy.releases.managers import allow_all_sources
from ood.deploy.releases.minimum_age import MinimumAge
from ood.deploy.releases.steps import StepRunner
from ood.detect.building.managers import LOCK_FILES
from ood.errors import ReleaseError
from ood.model.document import App
from ood.model.values import semver
from ood.model.values.revisions import ResolvedRef
from ood.system.command import NodeRuntime, read_manifest
from ood.text.jsontext import parse_as_node

ASK_SECONDS_MAX = 60.0
"""Timeout for the registry's answer about one package."""
FETCH_SECONDS_MAX = 900.0
"""Timeout for downloading the package: some have a hundred megabytes."""
QUIET = "--loglevel=error"
"""Limits npm's output to results and errors."""
LOCK = "package-lock.json"
_REVALIDATE = "--prefer-online"
_ARGUMENTS = ("install", "--package-lock-only", "--ignore-scripts", "--no-audit", "--no-fund")

S = TypeVar("S", bound=msgspec.Struct)


class _Listing(msgspec.Struct, rename="kebab"):
    versions: list[str] | str
    dist_tags: dict[str, str]
    time: dict[str, object] = {}

    def published(self, version: str) -> datetime | None:
        try:
            return msgspec.convert(self.time.get(version), datetime).astimezone()
        except (ValueError, OverflowError, msgspec.MsgspecError):
            return None


class _Version(msgspec.Struct):
    version: str
    deprecated: object = None


class _Dependencies(msgspec.Struct, rename="camel"):
    version: str
    dependencies: dict[str, str] = {}
    optional_dependencies: dict[str, str] = {}


def chooses_version(app: App) -> bool:
    """Whether ood gives npm an exact version, rather than the app's range or tag."""
    return bool(app.update_channel or app.release_age)


async def resolve_version(
    source: NpmSource, steps: StepRunner, runtime: NodeRuntime, app: App, deployed: str
) -> ResolvedRef:
    """Ask the registry which version a source stands for.

    :param deployed: the version of this package that the app runs, if any.
    :raises ReleaseError: it doesn't answer, or has none.
    """
    answer, *_ = await _view(source.name, _Listing, steps, runtime, steps.context.cache)
    versions = [answer.versions] if isinstance(answer.versions, str) else answer.versions
    listing = PackageListing({each: answer.published(each) for each in versions}, answer.dist_tags)
    resolved = resolve_npm(source.version, listing, app.update_channel, deployed)
    if resolved.pinned:
        return resolved
    may_wait = app.release_age and deployed not in {"", resolved.version}
    if may_wait or resolved.version != answer.dist_tags.get(resolved.ref):
        spec = "||".join((f"{source.name}@>=0", *(each.version for each in resolved.candidates)))
        details = await _view(spec, _Version, steps, runtime, steps.context.cache)
        listing = listing._replace(deprecated={each.version for each in details if each.deprecated})
        resolved = resolve_npm(source.version, listing, app.update_channel, deployed)
    if chooses_version(app) and resolved.version != deployed:
        own = await MinimumAge(steps, "npm", runtime.npm(), steps.context.cache).npm_settings()
        if own.cutoffs() and (aged := resolved.as_of(min(own.cutoffs()))).version:
            return msgspec.structs.replace(aged, latest=aged.version)  # npm would refuse others
    return resolved


async def pinned_dependencies(
    spec: str, steps: StepRunner, runtime: NodeRuntime, base: str
) -> list[str]:
    """Return the exact versions that a package requires, as ``next`` does of ``@next/env``."""
    found, *_ = await _view(spec, _Dependencies, steps, runtime, base)
    required = found.dependencies | found.optional_dependencies
    return [f"{name}@{version}" for name, version in required.items() if semver.is_version(version)]


async def _view(
    spec: str, kind: type[S], steps: StepRunner, runtime: NodeRuntime, directory: str
) -> list[S]:
    """Ask the registry for the fields of ``kind`` in each version that ``spec`` selects."""
    options = (QUIET, "--json", "--fetch-retries=0", "--no-update-notifier")
    fields = ("name", *kind.__struct_encode_fields__)  # npm prints a single one without its key
    command = (*runtime.npm(), "view", *options, "--", spec, *fields)
    text = "".join(await steps.ask(command, ASK_SECONDS_MAX, directory=directory))
    with suppress(ValueError, msgspec.MsgspecError):
        objects = text[text.index("{") : text.rindex("}") + 1]  # without any warnings around them
        return [msgspec.convert(each, kind) for each in parse_as_node(f"[{objects}]")]
    raise ReleaseError(f"the registry lists no versions of {spec}")


def package_version(release: Path, name: str = "") -> str:
    """Return the version of the npm package that a release was made from, or else its own."""
    manifests = (read_manifest(str(release / "node_modules" / name)), read_manifest(str(release)))
    return next(filter(semver.is_version, (str(found.get("version")) for found in manifests)), "")


def _spec(source: NpmSource) -> str:
    return f"{source.name}@{source.version or 'latest'}"


async def is_program(
    source: NpmSource, script: str, steps: StepRunner, runtime: NodeRuntime
) -> bool:
    """Whether an npm package has a ``bin``, and so is installed as a dependency.

    A package without one is a whole project with a start script, whose lock file and settings would
    be ignored that way.

    :param script: the app's; one in the installed package counts as a ``bin``.
    :raises ReleaseError: the registry doesn't have it.
    """
    command = (*runtime.npm(), "view", QUIET, _spec(source), "bin")
    programs = await steps.run(command, ASK_SECONDS_MAX, directory=steps.context.cache)
    return bool(programs) or script.startswith(f"node_modules/{source.name}/")


async def unpack_project(source: NpmSource, steps: StepRunner, runtime: NodeRuntime) -> None:
    """Unpack an npm package as the release's source."""
    spec, npm, cache = _spec(source), runtime.npm(), steps.context.cache
    steps.begin(f"fetching {spec}")
    fetched = await steps.run(
        (*npm, "pack", QUIET, _REVALIDATE, spec), FETCH_SECONDS_MAX, directory=cache
    )
    archive = os.path.join(cache, os.path.basename(fetched[-1]))
    context = steps.context
    await steps.run(("rm", "--", "package.json"), ASK_SECONDS_MAX)
    await unpack(
        steps.runner, ArchiveLocation(archive, spec), context.target, context.account, context.env
    )
    await steps.run(("rm", "--", archive), ASK_SECONDS_MAX)


def lacks_lock_file(directory: Path) -> bool:
    """Whether the versions to install are not pinned by a lock file."""
    manifest = read_manifest(str(directory))
    if not (manifest.get("dependencies") or manifest.get("devDependencies")):
        return False
    return not any(userfiles.is_file(directory / name) for name in LOCK_FILES)


async def write_lock_file(
    steps: StepRunner, runtime: NodeRuntime, directory: str = "", *, revalidate: bool = False
) -> None:
    """Write a lock file with npm before the Node version is chosen.

    :param directory: path relative to the release.
    :param revalidate: whether to see versions that are newer than npm's cache.
    :raises ReleaseError: that failed, for example because there is no such package.
    """
    allow_all_sources(steps, runtime.npm(), directory)
    options = (_REVALIDATE,) if revalidate else ()
    command, step = (*runtime.npm(), *_ARGUMENTS, *options), "resolving dependencies"
    age = MinimumAge(steps, "npm", runtime.npm(), directory)
    await install(steps, command, step, age, directory=directory)
