"""Reduces an app's settings to those that affect only the app. Exports and imports both do so."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec
from msgspec.structs import replace

from ood.model.apps.recipes import AppliedRecipe
from ood.model.data.env_references import is_within
from ood.model.deployment.release import Release
from ood.model.plan import Plan
from ood.model.project_config import escapes_release
from ood.model.schema import APP_KEYS, parse_value
from ood.model.settings.exporting import EXPORTED, GRANTED, OF_SERVER, WITH_PATHS

_REMOTE = re.compile(r"(?:(?:git\+)?(?:https?|ssh|git)://|\w[\w.-]*@\w[\w.-]*:|npm:)")
_HTTP_LOGIN = re.compile(r"(?<=://)[^/]*@|\?.*")
_SSH_PASSWORD = re.compile(r"(://[^/:@]*):[^/]*@")


def is_remote_source(source: str) -> bool:
    return bool(_REMOTE.match(source))


def without_login(source: str) -> str:
    """Return a source's URL without a password, token or query."""
    if source.removeprefix("git+").startswith("http"):
        return _HTTP_LOGIN.sub("", source)
    return _SSH_PASSWORD.sub(r"\1@", source)


@dataclass
class SettingsFilter:
    """Keeps the settings of :mod:`ood.model.settings.exporting`, and remembers the others.

    :ivar roots: the app's own directories.
    :ivar directory: the app's working directory, relative to its code.
    :ivar refused: further keys to leave out.
    :ivar dropped: the keys, some as ``KEY.ENTRY``, that somebody may miss.
    """

    roots: Collection[str]
    directory: str
    refused: Collection[str] = GRANTED
    dropped: set[str] = field(default_factory=set)

    @property
    def has_dropped_rules(self) -> bool:
        known = (APP_KEYS.get(key.partition(".")[0]) for key in self.dropped)
        return any(key and key.is_access_rule for key in known)

    def settings(self, values: Mapping[str, Any]) -> dict[str, Any]:
        """Return the portable part of an app's plain settings.

        :raises InvalidError: one of those is invalid.
        """
        kept: dict[str, Any] = {}
        for key, given in values.items():
            if key not in EXPORTED or key in self.refused:
                self.dropped |= {key} - OF_SERVER
                continue
            value = parse_value(APP_KEYS, key, given)
            if isinstance(value, AppliedRecipe):
                value = self._recipe(value)
            value = msgspec.to_builtins(value)
            if key in WITH_PATHS and isinstance(value, dict):
                foreign = {entry for entry in value if not self._is_own(value[entry])}
                self.dropped |= {f"{key}.{entry}" for entry in foreign}
                value = {entry: value[entry] for entry in value if entry not in foreign}
            elif key in WITH_PATHS and not self._is_own(value):
                self.dropped.add(key)
                continue
            kept[key] = value
        return kept

    def _is_own(self, value: object) -> bool:
        return all(
            any(is_within(posixpath.normpath(path), root) for root in self.roots)
            if path.startswith("/")
            else not escapes_release(posixpath.join(self.directory, path))
            for path in strings_in(value)
        )

    def _supplied(self, values: Mapping[str, Any]) -> dict[str, Any]:
        """Filter what a release or recipe supplies, which a rollback would apply."""
        kept = SettingsFilter(self.roots, self.directory, self.refused).settings(values)
        return {key: kept[key] for key in kept if key not in {"source", "release", "origins"}}

    def _recipe(self, recipe: AppliedRecipe) -> AppliedRecipe:
        return replace(
            recipe,
            settings=self._supplied(recipe.settings),
            files={path: text for path, text in recipe.files.items() if not escapes_release(path)},
            rename=dict(
                pair for pair in recipe.rename.items() if not any(map(escapes_release, pair))
            ),
            first=recipe.first and self._recipe(recipe.first),
        )

    def release(self, record: Release) -> Release:
        """Return a release's record without its history on the old server, and its remedies."""
        return replace(
            record,
            found=self._supplied(record.found),
            config=self._supplied(record.config),
            recipe=record.recipe and self._recipe(record.recipe),
            plan=Plan(entries=record.plan.entries),
            current=False,
            replaced="",
            verdict=msgspec.UNSET,
        )


def strings_in(plain: object, *, keys: bool = False) -> Iterator[str]:
    """Yield the strings in a JSON value."""
    if isinstance(plain, str):
        yield plain
    elif isinstance(plain, dict):
        yield from strings_in([*plain.values(), *(plain if keys else ())], keys=keys)
    elif isinstance(plain, list | tuple):
        for item in plain:
            yield from strings_in(item, keys=keys)
