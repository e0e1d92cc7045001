"""Reads the versions in lock files, and edits manifests to pin patched versions."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from ood.deploy.core.pnpmlock import PNPM, project_packages
from ood.model.security.vulnerabilities import PackageFix, fixed_version
from ood.model.values import semver

LOCK_BYTES_MAX = 32 << 20
"""Largest lock file: that of a large monorepo has 3 MB."""

_NAME = r"(?:@[\w.~-]{1,100}/)?[\w.~-]{1,214}"
_VERSION = r"\d{1,16}\.\d{1,16}\.\d{1,16}(?:-[0-9A-Za-z.-]{1,200}?)?"
_BUN = re.compile(rf'": \["({_NAME})@({_VERSION})"')
_BUN_BINARY = re.compile(rf"/({_NAME})/-/[\w.~-]{{1,214}}?-({_VERSION})\.tgz")
_YARN_LINE = re.compile(r'( +)"?([^\s"]+?)"?:? +"?([^"]*)')
_DESCRIPTOR = re.compile(rf"({_NAME})@(?:npm:({_NAME})@)?(.*)")
_ALIAS = re.compile(rf"npm:({_NAME})@(.*)")
_YAML_ENTRY = re.compile(rf"^( +['\"]?({_NAME})['\"]?: +)['\"]?([^'\"#\r\n]+)['\"]?", re.M)
_YAML_OVERRIDES = re.compile(
    r"^overrides:[ \t]*(?:(\{)|.*\n(?=(?:[ \t]*(?:#.*)?\r?\n)*( *)))", re.M
)
_TABLES = (
    ("dependencies",),
    ("devDependencies",),
    ("optionalDependencies",),
    ("overrides",),
    ("resolutions",),
    ("pnpm", "overrides"),
    ("catalog",),
    ("workspaces", "catalog"),
)
"""Where package.json can name the version of a package."""

LockedVersions = Mapping[str, Collection[str]]
"""The versions in a lock file, by package."""


class Pin(NamedTuple):
    """The replacement of a package's vulnerable version by a patched one."""

    package: str
    before: str
    after: str


class ManifestChange(NamedTuple):
    """A key to set in a section of package.json or pnpm-workspace.yaml."""

    table: tuple[str, ...]
    key: str
    value: str

    def __str__(self) -> str:
        return f'"{self.key}": "{self.value}" in {".".join(self.table)}'


@dataclass
class YarnEntry:
    """One resolved package version in yarn.lock.

    :ivar descriptors: the names and ranges that resolve to it, such as ``ms@^2.1.1``.
    """

    descriptors: Sequence[str]
    name: str
    from_registry: bool
    version: str = ""
    dependencies: dict[str, str] = field(default_factory=dict)


class _NpmEntry(msgspec.Struct):
    name: str = ""
    version: str = ""


class _OldNpmEntry(msgspec.Struct):
    version: str = ""
    dependencies: dict[str, _OldNpmEntry] = {}


class _NpmLock(msgspec.Struct):
    packages: dict[str, _NpmEntry] = {}
    dependencies: dict[str, _OldNpmEntry] = {}


def locked_versions(file: str, text: str) -> LockedVersions:
    """Return the versions in a lock file of any package manager; none if it is damaged."""
    if file == PNPM:
        pairs = [(package.name, package.version) for package in project_packages(text)]
    elif file == "yarn.lock":
        pairs = [(entry.name, entry.version) for entry in yarn_entries(text) if entry.from_registry]
    elif file.startswith("bun."):
        pairs = (_BUN if file == "bun.lock" else _BUN_BINARY).findall(text)
    else:
        pairs = list(_of_npm(text))
    locked: dict[str, set[str]] = {}
    for name, version in pairs:
        if semver.is_version(version):
            locked.setdefault(name, set()).add(version)
    return locked


def _of_npm(text: str) -> Iterator[tuple[str, str]]:
    try:
        lock = msgspec.json.decode(text.lstrip("\ufeff"), type=_NpmLock)  # noqa: TID251 - npm's file
    except (msgspec.DecodeError, RecursionError):
        return
    for path, entry in lock.packages.items():
        if "node_modules/" in path:
            yield entry.name or path.rpartition("node_modules/")[2], entry.version
    waiting = [] if lock.packages else list(lock.dependencies.items())
    while waiting:
        name, old = waiting.pop()
        waiting += old.dependencies.items()
        yield name, old.version


def yarn_entries(text: str) -> list[YarnEntry]:
    """Parse a lock file of any version of Yarn."""
    entries: list[YarnEntry] = []
    section = ""
    for line in filter(None, text.splitlines()):
        if line[0] not in " #":
            descriptors = [part.strip('" ') for part in line.rstrip(": ").split(",")]
            if first := _DESCRIPTOR.fullmatch(descriptors[0]):
                source = first[3].removeprefix("npm:")
                is_public = not re.search("[:/]", source) or source.startswith("patch:")
                entries.append(YarnEntry(descriptors, first[2] or first[1], is_public))
        elif line.endswith(":") and not line.startswith("   "):
            section = line.strip(" :")
        elif entries and (found := _YARN_LINE.match(line[: semver.TEXT_CHARACTERS_MAX])):
            if (found[1], found[2]) == ("  ", "version"):
                entries[-1].version = found[3]
            elif found[1] == "    " and section in {"dependencies", "optionalDependencies"}:
                entries[-1].dependencies[found[2]] = found[3]
    return [entry for entry in entries if semver.is_version(entry.version)]


def pins_for(fixes: Sequence[PackageFix], locked: LockedVersions) -> list[Pin]:
    """Return the old and new version of each locked package that a security fix applies to."""
    return [
        Pin(package, version, fixed)
        for package in sorted({fix.package for fix in fixes})
        for version in sorted(locked.get(package, ()))
        if (fixed := fixed_version(fixes, package, version)) != version
    ]


def _replacement(name: str, wanted: str, pins: Sequence[Pin], locked: LockedVersions) -> str:
    """Return the text that replaces a dependency's range; empty if it allows no pinned version."""
    alias = _ALIAS.fullmatch(wanted)
    name, wanted = alias.groups() if alias else (name, wanted)
    fixed = {pin.before: pin.after for pin in pins if pin.package == name}
    allowed = [
        version
        for version in (locked[name] if fixed else ())
        if wanted == "latest" or semver.allows(wanted, version)
    ]
    if fixed.keys().isdisjoint(allowed):
        return ""
    newest = max(allowed, key=semver.sort_key)  # it may be the one in use, and must not get older
    return (f"npm:{name}@" if alias else "") + fixed.get(newest, newest)


def direct_changes(
    manifest: Mapping[str, Any], pins: Sequence[Pin], locked: LockedVersions
) -> Iterator[ManifestChange]:
    """Yield the edits that move a package.json's own entries to the patched versions."""
    for path in _TABLES:
        table: Any = manifest
        for key in path:
            table = table.get(key) if isinstance(table, dict) else None
        for key, wanted in table.items() if isinstance(table, dict) else ():
            name = key.removeprefix("**/")
            if isinstance(wanted, str) and (new := _replacement(name, wanted, pins, locked)):
                yield ManifestChange(path, key, new)


def with_catalogs(
    text: str, pins: Sequence[Pin], locked: LockedVersions
) -> tuple[str, list[ManifestChange]]:
    """Pin patched versions in pnpm-workspace.yaml; return its new text and the changes."""
    changes = []

    def replaced(entry: re.Match[str]) -> str:
        new = _replacement(entry[2], entry[3].strip(), pins, locked)
        if not new:
            return entry[0]
        changes.append(ManifestChange(("its catalog or overrides",), entry[2], new))
        return f"{entry[1]}'{new}' "

    return _YAML_ENTRY.sub(replaced, text), changes


def override_changes(
    manager: str, major: str, pins: Sequence[Pin], locked: LockedVersions, lock: str
) -> Iterator[ManifestChange]:
    """Yield the ``overrides`` or ``resolutions`` that patch indirect dependencies.

    Other locked versions of the same packages are left alone.

    :param major: the major version of the package manager.
    :param lock: the text of the lock file.
    """
    entries = yarn_entries(lock) if manager == "yarn" else []
    for package, before, after in pins:
        if manager == "pnpm":
            line = semver.release_line(before)
            is_alone = sum(semver.release_line(version) == line for version in locked[package]) == 1
            # In pnpm 7 a selector must cover a dependency's whole range.
            selector = line if major == "7" and is_alone else before
            yield ManifestChange(("pnpm", "overrides"), f"{package}@{selector}", after)
        elif manager != "npm" and len(locked[package]) == 1:
            yield ManifestChange(
                ("resolutions" if manager == "yarn" else "overrides",), package, after
            )
        elif manager != "yarn":
            yield ManifestChange(("overrides",), f"{package}@{before}", after)
        else:
            keys = _yarn_selectors(entries, package, before, is_modern="\n__metadata:" in lock)
            yield from (ManifestChange(("resolutions",), key, after) for key in dict.fromkeys(keys))


def _yarn_selectors(
    entries: Sequence[YarnEntry], package: str, version: str, *, is_modern: bool
) -> Iterator[str]:
    """Yield keys of ``resolutions``: by range, or for Yarn 1 by the packages that need it."""
    own = (entry for entry in entries if (entry.name, entry.version) == (package, version))
    descriptors = [descriptor for entry in own for descriptor in entry.descriptors]
    if is_modern:
        yield from descriptors
        yield from (descriptor.replace("@npm:", "@", 1) for descriptor in descriptors)  # before 4
        return
    for entry in entries:
        if f"{package}@{entry.dependencies.get(package)}" in descriptors:
            yield f"**/{entry.name}/{package}"


def with_changes(manifest: Mapping[str, Any], changes: Sequence[ManifestChange]) -> dict[str, Any]:
    """Return a copy of a parsed package.json with ``changes`` applied."""
    changed = dict(manifest)
    for change in changes:
        table = changed
        for key in change.table:
            inner = table.get(key)
            table[key] = dict(inner) if isinstance(inner, dict) else {}
            table = table[key]
        table[change.key] = change.value
    return changed


def has_overrides(text: str) -> bool:
    """Whether a pnpm-workspace.yaml has overrides, which hide those in package.json."""
    return _YAML_OVERRIDES.search(text) is not None


def with_overrides(text: str, changes: Sequence[ManifestChange]) -> str:
    """Add overrides to pnpm-workspace.yaml, leaving the rest as it is."""
    entries = [f"'{change.key}': '{change.value}'" for change in changes]
    found = _YAML_OVERRIDES.search(text)
    if found is None:
        return f"{text}\noverrides:\n" + "".join(f"  {entry}\n" for entry in entries)
    added = (f"{entry}, " if found[1] else f"{found[2] or '  '}{entry}\n" for entry in entries)
    return text[: found.end()] + "".join(added) + text[found.end() :]
