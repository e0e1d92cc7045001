"""Follows the names of apps through renames."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec


class Rename(msgspec.Struct, frozen=True):
    """A change of an app's name."""

    old: str
    new: str

    def apply(self, name: str) -> str:
        return self.new if name == self.old else name

    def apply_all(self, names: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(self.apply, names)))

    def apply_to_backup(self, name: str) -> str:
        """Return an app's name in backups, setting aside a deleted app that had the new name."""
        return f"former.{name}" if name == self.new else self.apply(name)


def stable_app_id(name: str, renames: Sequence[Rename]) -> str:
    """Return an ID that an app keeps through renames; a reused name gets a different one."""
    for number, rename in reversed([*enumerate(renames, 1)]):
        if name == rename.old:
            return f"{name}@{number}"
        if name == rename.new:
            name = rename.old
    return name
