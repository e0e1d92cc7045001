"""Finds the packages that an app has on disk, as Node would. Every call blocks."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from ood.audit.core.scan import ScanError, ScanRequest
from ood.common import userfiles
from ood.deploy.core.pinning import LOCK_BYTES_MAX, locked_versions, yarn_entries
from ood.detect.building.managers import LOCK_FILES
from ood.detect.building.workspaces import expand_scripts, members, patterns
from ood.detect.core.project import BrokenPackageError, Project, string_entries
from ood.detect.directory import DiskFiles
from ood.model.security.vulnerabilities import PACKAGE_NAME
from ood.model.values import semver
from ood.system.command import read_manifest as manifest_of

PACKAGES_MAX = 20_000
"""Most packages of an app: the largest known apps have 4,000."""
MODULES = "node_modules"
OUTPUTS = (".next/standalone", ".output/server")
"""Directories into which builds copy the packages that their server needs."""

Package = tuple[str, str]
"""Name and version."""

_WORD = re.compile(r"[\w@./-]+")


def installed_packages(order: ScanRequest) -> dict[Package, bool]:
    """Return an app's public packages, each with whether only development tools use it.

    A package that nothing declares counts as used.

    :raises ScanError: they can't be determined.
    """
    directory = os.path.realpath(order.directory)
    if not os.access(directory, os.R_OK | os.X_OK):
        raise ScanError("the app's user can't read the app's directory")
    project = Project(DiskFiles(Path(directory)))
    try:
        declared, tools = project.dependencies, project.development
        words = _start_words(project, order)
    except BrokenPackageError:
        raise ScanError("package.json is not valid JSON") from None
    tree = _Tree(os.path.realpath(order.top or "/"))
    imported, loaded = order.imported, order.package_directories
    started = [name for name in tools if tree.is_started(directory, name, words)]
    used = {*declared, *imported, *started}
    if project.has(".pnp.cjs") or project.has(".pnp.js"):
        return _of_yarn_lock(directory, {**tools, **declared}, used)
    tree.add(tree.resolved(directory, used), development=False)
    inner = _inner_directories(directory, (*words, *loaded, *members(project, patterns(project))))
    for output in _outputs(directory, words):
        tree.add(_children(output), development=False)
    for place in inner:
        needed = (*_needs(manifest_of(place)), *imported)
        tree.add(tree.resolved(place, needed), development=False)
    tree.add(tree.resolved(directory, tools), development=True)
    for place in inner:
        own_tools = string_entries(manifest_of(place).get("devDependencies"))
        tree.add(tree.resolved(place, own_tools), development=True)
    for place in (directory, *inner):
        tree.add(tree.unknown(_children(place)), development=False)
    if project.table("dependencies") and tree.is_empty:
        raise ScanError("the app's packages are not in a node_modules directory")
    return tree.packages


def locked_packages(order: ScanRequest) -> set[Package]:
    """Return the packages in a release's lock files, including those pruned after its build."""
    directory, found = Path(order.directory), set[Package]()
    for place in (directory, *directory.parents):
        for file in LOCK_FILES if order.top and place.is_relative_to(order.top) else ():
            with suppress(OSError):
                text = userfiles.read_file(place / file, LOCK_BYTES_MAX).decode(errors="replace")
                for name, versions in locked_versions(file, text).items():
                    found.update((name, version) for version in versions)
    return {
        package for package in sorted(found)[:PACKAGES_MAX] if PACKAGE_NAME.fullmatch(package[0])
    }


def _start_words(project: Project, order: ScanRequest) -> list[str]:
    """Return the words of the command that starts an app, and of the scripts that it runs."""
    script = order.script or "start"
    text = " ".join((script, *order.arguments, expand_scripts(project, f"pre{script}", script)))
    if (content := project.text(script)).startswith("#!/bin/"):
        text += f" {content} {expand_scripts(project, *_WORD.findall(content))}"
    relative = os.path.relpath(os.path.join(order.directory, script), order.directory)
    return [relative, *_WORD.findall(text)]


def _outputs(directory: str, words: Iterable[str]) -> set[str]:
    """Return the directories below the app's own from which its server may load packages."""
    files = (word for word in words if not word.startswith("/") and MODULES not in word)
    paths = {str(parent) for file in files for parent in Path(file).parents if parent.name}
    return {os.path.join(directory, path) for path in (*paths, *OUTPUTS) if ".." not in path}


def _inner_directories(directory: str, paths: Iterable[str]) -> list[str]:
    """Return the directories with a package.json that are among ``paths``, or above one."""
    own = (Path(path) for path in paths if not path.startswith("/") and MODULES not in path)
    places = {place for path in own for place in (path, *path.parents) if place.name}
    found = (os.path.join(directory, place) for place in places if ".." not in place.parts)
    return sorted(place for place in found if os.path.isfile(f"{place}/package.json"))


def _children(directory: str) -> Iterator[str]:
    """Yield the packages in the node_modules of a directory, without those in managers' stores."""
    for path in _visible(os.path.join(directory, MODULES)):
        yield from _visible(path) if os.path.basename(path).startswith("@") else (path,)


def _visible(directory: str) -> list[str]:
    try:
        return [f"{directory}/{name}" for name in os.listdir(directory) if name[0] != "."]
    except (FileNotFoundError, NotADirectoryError):
        return []
    except OSError as error:
        raise ScanError(f"the app's packages can't be listed ({error.strerror})") from None


def _needs(manifest: Mapping[str, Any]) -> Iterator[str]:
    """Yield a package's dependencies; its optional peers are used only if the app has them."""
    yield from string_entries(manifest.get("dependencies"))
    yield from string_entries(manifest.get("optionalDependencies"))
    optional = manifest.get("peerDependenciesMeta")
    for name in string_entries(manifest.get("peerDependencies")):
        if not isinstance(optional, dict) or name not in optional:
            yield name


class _Tree:
    """The packages found so far.

    :param top: the last directory in which to look for a package.
    """

    def __init__(self, top: str) -> None:
        self._top = top
        self._seen: dict[str, bool] = {}  # whether only development tools use each directory
        self.packages: dict[Package, bool] = {}

    @property
    def is_empty(self) -> bool:
        return not self._seen

    def resolved(self, directory: str, names: Iterable[str]) -> Iterator[str]:
        """Yield the directories of the packages that code in ``directory`` gets by these names."""
        places = [directory]
        while places[-1] not in {self._top, "/"}:
            places.append(os.path.dirname(places[-1]))
        for name in filter(PACKAGE_NAME.fullmatch, names):
            paths = (f"{place}/{MODULES}/{name}" for place in places)
            if found := next(filter(os.path.isdir, paths), None):
                yield found

    def unknown(self, paths: Iterable[str]) -> list[str]:
        """Return the packages that nothing has declared so far."""
        return [path for path in paths if os.path.realpath(path) not in self._seen]

    def is_started(self, directory: str, name: str, words: Iterable[str]) -> bool:
        """Whether a command names a package, one of its files, or one of its programs."""
        programs = {name.rpartition("/")[2]}
        for path in self.resolved(directory, [name]):
            programs |= string_entries(manifest_of(path).get("bin")).keys()
        return any(
            f"{word.rpartition(f'{MODULES}/')[2]}/".startswith(f"{name}/")
            or word.rpartition(".bin/")[2] in programs
            for word in words
        )

    def add(self, paths: Iterable[str], *, development: bool) -> None:
        """Add packages and all that they need; one that is used stays so."""
        waiting = list(paths)
        while waiting:
            path = os.path.realpath(waiting.pop())
            if path in self._seen and (development or not self._seen[path]):
                continue
            self._seen[path] = development
            if len(self._seen) > PACKAGES_MAX:
                raise ScanError(f"the app has more than {PACKAGES_MAX} packages")
            manifest = manifest_of(path)
            name, version = str(manifest.get("name")), str(manifest.get("version"))
            from_registry = f"/{MODULES}/" in path  # and not a member of the app's workspace
            if from_registry and PACKAGE_NAME.fullmatch(name) and semver.is_version(version):
                known = self.packages.get((name, version), True)
                self.packages[name, version] = known and development
            waiting += self.resolved(path, _needs(manifest))
            if from_registry:
                waiting += _children(path)


def _of_yarn_lock(
    directory: str, declared: Mapping[str, str], used: Iterable[str]
) -> dict[Package, bool]:
    """Return the packages of Yarn's Plug'n'Play, which are in archives named by its lock file."""
    text = ""
    with suppress(OSError):
        text = userfiles.read_file(f"{directory}/yarn.lock", LOCK_BYTES_MAX).decode(errors="ignore")
    entries = {
        descriptor.replace("@npm:", "@", 1): entry
        for entry in yarn_entries(text)
        for descriptor in entry.descriptors
    }
    if declared and not entries:
        raise ScanError("the app uses Plug'n'Play, and its yarn.lock can't be read")
    packages: dict[Package, bool] = {}
    for names, development in ((used, False), (declared, True)):
        waiting = [(name, declared[name]) for name in names if name in declared]
        while waiting:
            entry = entries.pop("@".join(waiting.pop()).replace("@npm:", "@", 1), None)
            if entry is not None:
                waiting += entry.dependencies.items()
                if entry.from_registry:
                    packages.setdefault((entry.name, entry.version), development)
    return packages
