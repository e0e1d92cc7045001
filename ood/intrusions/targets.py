"""Describes an app to intrusion detection: its user, directories and allowed programs."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from ood.common import userfiles
from ood.model.data.persistent_files import DOWNLOADS, STAGING
from ood.model.document import App
from ood.system.accounts import SystemUser
from ood.system.sandbox.policy import host_path
from ood.system.users.usernames import PREFIX

DATA, RELEASE, OWN_DIRECTORY = "data", "release", "cwd"
"""Kinds of writable directories. A temporary directory counts as data."""

ShippedFilter = Callable[[str, Collection[str]], Collection[str]]
"""``shipped(release, paths)`` returns those that the release came with, and that are unchanged."""


@dataclass(frozen=True)
class WritableDirectory:
    """A directory in which an app can write."""

    kind: str
    path: Path


@dataclass(frozen=True)
class WatchTarget:
    """An app as intrusion detection sees it: its user, directories and allowed programs.

    :ivar app: its settings, with its real working directory.
    :ivar releases: the directory with all its releases.
    :ivar allowed: files and directories from which its settings let it start programs.
    :ivar blocked: the file in which its Node processes list the programs that were blocked.
    :ivar private: its own directories, by the paths at which its processes may see them.
    """

    name: str
    app: App
    account: SystemUser
    places: Sequence[WritableDirectory]
    releases: Path
    allowed: Sequence[str]
    blocked: Path
    shipped: ShippedFilter
    private: Mapping[str, str]

    @property
    def runs_node(self) -> bool:
        return self.app.interpreter in ("node", "npm")

    @property
    def has_own_user(self) -> bool:
        """Whether the app has a system user of its own."""
        return self.account.name.startswith(PREFIX)

    def locate(self, path: str) -> str:
        """Return the host's path of a file that one of its processes names, perhaps in its /tmp."""
        own = host_path(path, self.private)
        return own if own != path and userfiles.is_file(own) else path

    def allows(self, path: str) -> bool:
        return any(Path(path).is_relative_to(allowed) for allowed in self.allowed)

    def in_release(self, path: str) -> tuple[str, str] | None:
        """Return the release that contains ``path``, and the path in it."""
        release, _, inner = path.removeprefix(f"{self.releases}/").partition("/")
        return (release, inner) if release and inner and os.path.isabs(path) else None

    def subject(self, path: str) -> str:
        """Return a name for a file that doesn't change with each release."""
        found = self.in_release(path)
        return path if found is None else found[1]


def is_skipped(path: str) -> bool:
    """Whether intrusion detection ignores ``path``.

    It ignores installed packages, where programs are usual, and a restore's staging directory.
    """
    names = path.split("/")
    if STAGING in names:
        return True
    if "node_modules" not in names[:-1]:
        return False
    below = names[names.index("node_modules") + 1]
    return not below.startswith(".") or below in (".pnpm", ".store", ".bun", ".prisma", DOWNLOADS)
