"""Removes the server's secrets from the private copy of an app's files. All of this blocks."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event

from ood.common.progress import ProgressMeter
from ood.common.userfiles import remove_tree
from ood.control.exports.secret_search import (
    REGISTRY,
    Secret,
    SecretSearch,
    registry_passwords,
    spellings,
    url_passwords,
)
from ood.control.exports.tar_writer import paths_below, write_tar
from ood.errors import ConflictError
from ood.model.data.app_archive import DATABASES
from ood.model.data.env_references import is_within
from ood.model.data.persistent_files import PACKAGES
from ood.system.redaction import TEXT_BYTES_MAX, edit_text, is_env_file

LEFT_OUT = (".git", ".ssh", ".git-credentials", ".netrc", ".npm")
"""At the top of the code or the home directory: logins, and packed files that can't be searched."""
FILES_NAMED_MAX = 10

_LOGIN_FILE = re.compile(
    r"(?:.*/)?(?:\.npmrc|\.yarnrc(?:\.yml)?|\.?bunfig\.toml|\.git(?:modules|config|-credentials)"
    r"|\.git/(?:modules/.+/)?config)"
)
_PACKAGE_FILES = ("package.json", "package-lock.json", "pnpm-lock.yaml", "yarn.lock", "bun.lock")
_VARIABLE = re.compile(r"(?i)(?:auth\w*|password|token)\W+\$\{?(\w+)")


def remove_paths(top: Path, paths: Iterable[str]) -> list[str]:
    """Remove the paths below ``top`` that exist, and lead through no link; return them."""
    removed = []
    for path in paths:
        whole = top.resolve() / path
        if os.path.lexists(whole) and whole.parent.resolve() == whole.parent:
            removed.append(path)
            if whole.is_symlink() or not whole.is_dir():
                whole.unlink()
            else:
                remove_tree(whole, Event())
    return removed


def find_logins(
    top: Path, env: Mapping[str, str], _interrupt: Event, _meter: ProgressMeter
) -> set[Secret]:
    """Return the tokens in the settings of git and package managers, and in their variables."""
    found: list[str | None] = []
    for path in paths_below(top):
        inner = path.relative_to(top)
        is_login_file = _LOGIN_FILE.fullmatch(str(inner))
        if not (is_login_file or path.name in _PACKAGE_FILES) or PACKAGES in inner.parts:
            continue
        if path.is_file() and not path.is_symlink():
            with path.open(encoding="utf-8", errors="replace") as file:
                text = file.read(TEXT_BYTES_MAX)
            if is_login_file:
                found += (*registry_passwords(text), *map(env.get, _VARIABLE.findall(text)))
            else:  # the URLs in its scripts are the app's own
                found += url_passwords(" ".join(re.findall(r"(?:https?|git)://\S+", text)))
    return spellings(REGISTRY, found, is_given=True)


@dataclass
class Cleaner:
    """Overwrites the secrets that an app was given, and makes the links among its files relative.

    :ivar paths: the app's directories on this server, each with its place below ``top``.
    :ivar edited: the label of a secret that was overwritten, by file.
    """

    top: Path
    search: SecretSearch
    paths: Mapping[str, str]
    edited: dict[str, str] = field(default_factory=dict)

    def run(self, _interrupt: Event, meter: ProgressMeter) -> dict[str, str]:
        searches = _Searches(self.search)
        for path in paths_below(self.top):
            inner = str(path.relative_to(self.top))
            meter.files += 1
            if path.is_symlink():
                self._relink(path, inner)
            elif path.is_file() and not inner.startswith(f"{DATABASES}/"):
                search = searches.of(inner) if holds_logins(inner) else searches.given(inner)
                if (secret := search.find_in_file(path)) and edit_text(path, search.overwrite):
                    self.edited[inner] = secret.label
        return self.edited

    def _relink(self, link: Path, inner: str) -> None:
        target = os.readlink(link)
        for old in sorted(self.paths, key=len, reverse=True):
            if is_within(target, old):
                place = self.paths[old] + target.removeprefix(old)
                replace_link(link, posixpath.relpath(f"/{place}", posixpath.dirname(f"/{inner}")))
                return


def replace_link(link: Path, target: str) -> None:
    """Give a link in a private directory another target; it keeps its owner and time."""
    status = link.lstat()
    link.unlink()
    link.symlink_to(target)
    os.utime(link, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)
    os.lchown(link, status.st_uid, status.st_gid)


def holds_logins(path: str) -> bool:
    """Whether a file is for an app's variables, or for the logins of git or a package manager."""
    is_own = PACKAGES not in path.split("/")
    return is_own and (is_env_file(path) or bool(_LOGIN_FILE.fullmatch(path)))


class _Searches:
    """Chooses the secrets to look for by a file's path."""

    def __init__(self, search: SecretSearch) -> None:
        self._whole = search
        self._others = [search.unmistakable(in_packages=value) for value in (False, True)]
        self._given = [other.given() for other in self._others]

    def of(self, path: str) -> SecretSearch:
        return self._whole if holds_logins(path) else self._others[PACKAGES in path.split("/")]

    def given(self, path: str) -> SecretSearch:
        return self._given[PACKAGES in path.split("/")]


def check_and_pack(
    top: Path, name: str, search: SecretSearch, output: int, _interrupt: Event, meter: ProgressMeter
) -> None:
    """Write the archive of the app ``name`` to an open file.

    :raises ConflictError: a file has one of the secrets; nothing is written.
    """
    searches, leaks = _Searches(search), list[str]()
    for path in paths_below(top):
        inner = str(path.relative_to(top))
        target = os.readlink(path) if path.is_symlink() else ""
        secret = searches.of(PACKAGES).find(os.fsencode(f"{path.name} {target}"))
        if not (secret or target) and path.is_file():
            secret = searches.of(inner).find_in_file(path)
        if secret:
            shown = search.overwrite(os.fsencode(inner)).decode(errors="replace")
            leaks.append(f"{shown} contains {secret.label}")
        if len(leaks) == FILES_NAMED_MAX:
            break
    if leaks:
        raise ConflictError(
            f"{name} wasn't exported: {'; '.join(leaks)}",
            "remove that from the app's files or data, or change the secret, then try again",
        )
    with open(output, "wb", closefd=False) as file:
        write_tar(top, name, file, meter)
