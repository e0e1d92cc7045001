"""Reads from the lock file which Node an app's packages require.

Apps rarely specify it themselves, and new frameworks fail on an old Node in ways that are hard to
understand.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec

from ood.deploy.core.pnpmlock import PNPM, project_packages

NPM = ("npm-shrinkwrap.json", "package-lock.json")
_INSTALLED = "node_modules/"


@dataclass(frozen=True)
class NodeRequirement:
    """A constraint on the Node.js version, and the file that states it.

    :ivar text: an npm version range or an nvm alias.
    :ivar source: the file that contains it.
    """

    text: str
    source: str

    def __str__(self) -> str:
        return f"{self.source}: {self.text}"


@dataclass(frozen=True)
class PackageRequirements:
    """The Node.js versions that an app's dependencies require.

    :ivar direct: requirements of the app's direct dependencies.
    :ivar indirect: requirements of indirect dependencies that are used at run time.
    """

    direct: tuple[NodeRequirement, ...] = ()
    indirect: tuple[NodeRequirement, ...] = ()


class _Package(msgspec.Struct, rename="camel"):
    engines: Any = None
    dependencies: Any = None
    dev_dependencies: Any = None
    dev: Any = False
    optional: Any = False
    dev_optional: Any = False


class _Lock(msgspec.Struct):
    packages: dict[str, _Package] = {}


def package_requirements(
    package: Mapping[str, Any], read: Callable[[str], bytes | None]
) -> PackageRequirements:
    """Read the Node.js versions that an app's dependencies require from its lock file.

    :param package: the app's package.json.
    :param read: returns a lock file; None if there is none.
    """
    found = _of_lock(package, read)
    return PackageRequirements((*_of_manager(package), *found.direct), found.indirect)


def _of_manager(package: Mapping[str, Any]) -> Iterator[NodeRequirement]:
    """Yield the package manager's own Node.js requirement.

    pnpm 11 requires a newer Node than the versions before and after it.
    """
    if str(package.get("packageManager")).startswith("pnpm@11."):
        yield NodeRequirement(">=22.13", "pnpm 11 in package.json")


def _of_lock(
    package: Mapping[str, Any], read: Callable[[str], bytes | None]
) -> PackageRequirements:
    for name in NPM:
        if (data := read(name)) is not None:
            return _of_npm(data, name)
    text = (read(PNPM) or b"").decode("utf-8", "replace")
    root = _Package(None, package.get("dependencies"), package.get("devDependencies"))
    return _partition(_of_pnpm(text), _names(root))


def _of_npm(data: bytes, file: str) -> PackageRequirements:
    try:
        packages = msgspec.json.decode(data, type=_Lock).packages  # noqa: TID251 - npm's file
    except msgspec.DecodeError:
        return PackageRequirements()
    own = (package for path, package in packages.items() if _INSTALLED not in path)
    direct_names = {f"{_INSTALLED}{name}" for package in own for name in _names(package)}
    found = [
        (path, NodeRequirement(text, f"{path.rpartition(_INSTALLED)[2]} in {file}"))
        for path, package in sorted(packages.items())
        if _INSTALLED in path
        and (path in direct_names or not (package.dev or package.optional or package.dev_optional))
        and (text := _node_of(package.engines))
    ]
    return _partition(found, direct_names)


def _of_pnpm(text: str) -> Iterator[tuple[str, NodeRequirement]]:
    for package in project_packages(text):
        if package.node:
            yield package.name, NodeRequirement(package.node, f"{package.name} in {PNPM}")


def _partition(
    found: Iterable[tuple[str, NodeRequirement]], direct_names: Collection[str]
) -> PackageRequirements:
    """Separate direct dependencies from indirect ones, which are merged into one range."""
    direct: list[NodeRequirement] = []
    indirect: dict[str, NodeRequirement] = {}
    for name, requirement in found:
        if name in direct_names:
            direct.append(requirement)
        else:
            indirect.setdefault(requirement.text, requirement)
    return PackageRequirements(tuple(direct), tuple(indirect.values()))


def _node_of(engines: Any) -> str:
    text = engines.get("node") if isinstance(engines, dict) else None
    return text if isinstance(text, str) else ""


def _names(package: _Package) -> set[str]:
    tables = (package.dependencies, package.dev_dependencies)
    return {name for table in tables if isinstance(table, dict) for name in table}
