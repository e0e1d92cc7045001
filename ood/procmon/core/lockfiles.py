"""Reads from the lock file which Node a site's packages require.

Sites rarely specify it themselves, and new frameworks fail on an old Node in ways that are hard to
understand.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec

NPM = ("npm-shrinkwrap.json", "package-lock.json")
PNPM = "pnpm-lock.yaml"
_INSTALLED = "node_modules/"

_PNPM_PACKAGE = re.compile(
    r"^  ['\"]?/?((?:@[^/@\s]+/)?[^/@\s]+)@[^\n]*:\n((?:    [^\n]*\n)+)", re.M
)
_PNPM_ENGINES = re.compile(r"^    engines: \{.*?\bnode: (?:'([^']+)'|\"([^\"]+)\"|([^,}]+))", re.M)


@dataclass(frozen=True)
class NodeWish:
    """:ivar text: an npm version range or an nvm alias.
    :ivar source: the file that contains it.
    """

    text: str
    source: str

    def __str__(self) -> str:
        return f"{self.source}: {self.text}"


@dataclass(frozen=True)
class Needs:
    """Requirements of packages.

    :ivar named: requirements of the site's direct dependencies.
    :ivar others: requirements of indirect dependencies that are used at run time.
    """

    named: tuple[NodeWish, ...] = ()
    others: tuple[NodeWish, ...] = ()


class _Package(msgspec.Struct, rename="camel"):
    engines: Any = None
    dependencies: Any = None
    dev_dependencies: Any = None
    dev: Any = False
    optional: Any = False
    dev_optional: Any = False


class _Lock(msgspec.Struct):
    packages: dict[str, _Package] = {}


def needs(package: Mapping[str, Any], read: Callable[[str], bytes | None]) -> Needs:
    """:param package: the site's package.json.
    :param read: returns a lock file; None if there is none.
    """
    found = _of_lock(package, read)
    return Needs((*_of_manager(package), *found.named), found.others)


def _of_manager(package: Mapping[str, Any]) -> Iterator[NodeWish]:
    """pnpm 11 requires a newer Node than the versions before and after it."""
    if str(package.get("packageManager")).startswith("pnpm@11."):
        yield NodeWish(">=22.13", "pnpm 11 in package.json")


def _of_lock(package: Mapping[str, Any], read: Callable[[str], bytes | None]) -> Needs:
    for name in NPM:
        if (data := read(name)) is not None:
            return _of_npm(data, name)
    text = (read(PNPM) or b"").decode("utf-8", "replace")
    site = _Package(None, package.get("dependencies"), package.get("devDependencies"))
    return _parted(_of_pnpm(text), _names(site))


def _of_npm(data: bytes, file: str) -> Needs:
    try:
        packages = msgspec.json.decode(data, type=_Lock).packages  # noqa: TID251 - npm's file
    except msgspec.DecodeError:
        return Needs()
    own = (one for path, one in packages.items() if _INSTALLED not in path)
    named = {f"{_INSTALLED}{name}" for one in own for name in _names(one)}
    found = [
        (path, NodeWish(text, f"{path.rpartition(_INSTALLED)[2]} in {file}"))
        for path, one in sorted(packages.items())
        if _INSTALLED in path
        and (path in named or not (one.dev or one.optional or one.dev_optional))
        and (text := _node_of(one.engines))
    ]
    return _parted(found, named)


def _of_pnpm(text: str) -> Iterator[tuple[str, NodeWish]]:
    for name, about in _PNPM_PACKAGE.findall(text):
        engines = _PNPM_ENGINES.search(about)
        if engines is not None:
            asked = next(filter(None, engines.groups())).strip()
            yield name, NodeWish(asked, f"{name} in {PNPM}")


def _parted(found: Iterable[tuple[str, NodeWish]], named: Collection[str]) -> Needs:
    """Separate direct dependencies from indirect ones, which are merged into one range."""
    direct: list[NodeWish] = []
    others: dict[str, NodeWish] = {}
    for name, wish in found:
        if name in named:
            direct.append(wish)
        else:
            others.setdefault(wish.text, wish)
    return Needs(tuple(direct), tuple(others.values()))


def _node_of(engines: Any) -> str:
    text = engines.get("node") if isinstance(engines, dict) else None
    return text if isinstance(text, str) else ""


def _names(package: _Package) -> set[str]:
    tables = (package.dependencies, package.dev_dependencies)
    return {name for table in tables if isinstance(table, dict) for name in table}
