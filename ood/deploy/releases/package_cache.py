"""Keeps the result of an installation for later builds. All of this blocks.

==================  =======================================================================
``tree/``           the packages as installed, before the project's scripts; ood's own files
``record.json``     their :class:`PackageCacheRecord`, written last
``staging/``        a build's packages, until they are complete
==================  =======================================================================

A build gets copies. That of a sandboxed app gets hard links, which it can't change, wherever an
earlier build with copies has changed nothing.
"""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
import shutil
import stat
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from ood.common.atomic import replace_file
from ood.deploy.core.layout import is_package_code
from ood.deploy.core.reuse import InstallInputs, install_inputs, is_manager_metadata
from ood.deploy.releases.relocation import release_name_offsets, relocate
from ood.model.data.persistent_files import PACKAGES, UNWATCHED
from ood.system.accounts import SystemUser
from ood.system.readonly import ReadOnlyCopier, check_free_space, copy_open_file, is_read_only_file
from ood.system.usertree import PUBLIC_MODE, Owner, TreeEntry, UserTree

INPUT_BYTES_MAX = 256 << 20
"""Bytes to read of a file that an installation depends on; lock files have a few MB."""


@dataclass
class PackageCacheRecord:
    """Metadata of cached ``node_modules``, which decides whether a build may reuse them.

    :ivar key: see :class:`InstallInputs`.
    :ivar release: the release in which they were installed.
    :ivar sources: identifies that release's sources, and the release that it was to follow;
        empty once a build has succeeded with them.
    :ivar environment: the digest of the installation's variables.
    :ivar tops: the outermost directories of packages.
    :ivar variables: those that the installation turned out to need.
    :ivar located: files that contain the name of ``release``.
    :ivar fingerprint: of names, sizes and times; shows a crash, or an edit by hand.
    :ivar written: directories in which builds change files; None if that isn't known yet.
    """

    key: str
    release: str
    sources: str
    environment: str
    tops: list[str]
    variables: dict[str, str]
    located: list[str] = field(default_factory=list)
    fingerprint: str = ""
    written: list[str] | None = None


class PackageCache:
    """Saves a build's ``node_modules``, and restores them for builds with the same inputs.

    :param directory: where they are kept; only ood's user can enter it.
    :param release: the directory of the build.
    :param links: whether the build may get hard links.
    :ivar record: of the kept packages, once this build has taken or made them.
    """

    def __init__(self, directory: Path, release: Path, account: SystemUser, *, links: bool) -> None:
        self.directory, self.tree = directory, directory / "tree"
        self._release, self._account, self._links = release, account, links
        self.inputs = InstallInputs()
        self.record: PackageCacheRecord | None = None
        self._manifest = self._sources = self._environment = ""
        self._before: Mapping[str, tuple[int, int]] = {}
        self._given: dict[str, int] = {}  # the ctime of each file, or 0 if it is a link
        self._written: set[str] = set()

    @property
    def has_links(self) -> bool:
        """Whether the build has got files that it can't change."""
        return 0 in self._given.values()

    def _opened(self) -> UserTree:
        return UserTree(self._release, self._account)

    def survey(self, base: str, facts: Iterable[str], env: Mapping[str, str], sources: str) -> None:
        """Look at the project before anything is installed; see :func:`install_inputs`."""
        self._manifest = posixpath.normpath(posixpath.join(base, "package.json"))
        name = self._release.name  # npm names a project without a name after its directory
        variables = ascii(sorted(env.items())).replace(name, "")
        self._sources, self._environment = sources, hashlib.sha256(variables.encode()).hexdigest()
        with self._opened() as release:

            def read(path: str) -> bytes:
                content = release.head(path, INPUT_BYTES_MAX) or _linked_content(release, path)
                return content.replace(name.encode(), b"")

            self._before = release.files(UNWATCHED)
            facts = (*(fact.replace(name, "") for fact in facts), *sorted(_tops(self._before)))
            self.inputs = install_inputs(self._before, read, self._manifest, facts, sources)

    # -- keeping

    def keep(self, variables: Mapping[str, str], *, replaces: bool) -> None:
        """Cache the packages installed since :meth:`survey`, if another build can reuse them.

        :param replaces: whether the installation ignores packages that came with the sources.
        """
        with self._opened() as release:
            now = release.files(UNWATCHED)
            changed = {path for path in now if now[path] != self._before.get(path)}
            tops = sorted(_tops(changed))
            outputs = {
                path for path in changed if not (path.endswith("/") or is_manager_metadata(path))
            }
            if self.inputs.has_scripts:
                outputs.discard(self._manifest)  # they were hidden in it
            were_brought = not replaces and not _tops(self._before).isdisjoint(tops)
            if not tops or were_brought or outputs:
                return  # other files than the inputs may have had a part in them
            record = PackageCacheRecord(
                self.inputs.key,
                self._release.name,
                self._sources,
                self._environment,
                tops,
                dict(variables),
            )
            staging = self._empty_staging()
            self._copy_out(release, record, staging)
        record.fingerprint = _fingerprint(_listing(staging, tops))
        (self.directory / "record.json").unlink(missing_ok=True)
        shutil.rmtree(self.tree, ignore_errors=True)
        staging.rename(self.tree)
        self._save(record)

    def _copy_out(self, release: UserTree, record: PackageCacheRecord, staging: Path) -> None:
        with ExitStack() as stack:
            earlier = [self.tree] if self.tree.is_dir() else []
            like = [stack.enter_context(UserTree(path, self._account)) for path in earlier]
            copier, made = ReadOnlyCopier(like, 0, keep_times=False), ""
            stack.callback(copier.close)
            for entry in self._entries(release, record):
                target, mode = f"{staging}/{entry.path}", entry.status.st_mode
                directory = target if stat.S_ISDIR(mode) else posixpath.dirname(target)
                if directory != made:
                    os.makedirs(made := directory, exist_ok=True)
                if stat.S_ISLNK(mode):
                    os.symlink(os.readlink(entry.name, dir_fd=entry.directory), target)
                elif stat.S_ISREG(mode):
                    with entry.opened() as file:
                        if file is None or entry.status.st_uid != self._account.uid:
                            raise OSError(f"{entry.path} wasn't created by the installation")
                        check_free_space(staging, entry.status.st_size)
                        copier.copy(file, entry.path, target)
                        if next(release_name_offsets(file, record.release), None) is not None:
                            record.located.append(entry.path)
                    self._given[entry.path] = entry.status.st_ctime_ns

    @staticmethod
    def _entries(release: UserTree, record: PackageCacheRecord) -> Iterator[TreeEntry]:
        return (entry for top in record.tops for entry in release.entries(top))

    def _empty_staging(self) -> Path:
        staging = self.directory / "staging"
        shutil.rmtree(staging, ignore_errors=True)
        staging.mkdir(parents=True)
        return staging

    def _save(self, record: PackageCacheRecord) -> None:
        replace_file(self.directory / "record.json", json.dumps(asdict(record)).encode())
        self.record = record

    # -- reusing

    def give(self) -> PackageCacheRecord | None:
        """Put the kept packages into the release, if they are what it would install."""
        try:
            record = PackageCacheRecord(**json.loads((self.directory / "record.json").read_bytes()))  # noqa: TID251 - ood's own record
        except (OSError, ValueError, TypeError):
            return None
        # A failed build is often repeated with a variable that it lacked.
        suits = record.environment == self._environment or record.sources == self._sources
        if record.key != self.inputs.key or not suits:
            return None
        listing = _listing(self.tree, record.tops)
        if _fingerprint(listing) != record.fingerprint:
            return None
        staging = self._empty_staging()
        self._copy_in(listing, record, staging)
        self.record = record
        with self._opened() as release, UserTree(staging, self._account) as staged:
            for top in record.tops:
                release.remove(top)
                release.move_from(staged, top)
        return record

    def _copy_in(
        self, listing: Mapping[str, os.stat_result], record: PackageCacheRecord, to: Path
    ) -> None:
        owner, located = Owner(self._account.uid, self._account.gid), set(record.located)
        links, written = self._links and record.written is not None, set(record.written or ())
        for path, status in listing.items():
            source, target = f"{self.tree}/{path}", f"{to}/{path}"
            if stat.S_ISREG(status.st_mode):
                is_read = posixpath.dirname(path) not in written and path not in located
                if links and is_read and is_read_only_file(status) and is_package_code(path):
                    os.link(source, target)
                    self._given[path] = 0
                    continue
                with open(source, "rb", buffering=0) as file:
                    copy_open_file(
                        file.fileno(), status, target, owner, stat.S_IMODE(status.st_mode)
                    )
                if path in located:
                    relocate(target, record.release, self._release.name)
                self._given[path] = os.lstat(target).st_ctime_ns
                continue
            if stat.S_ISDIR(status.st_mode):
                os.makedirs(target)
                os.chmod(target, PUBLIC_MODE)
            else:
                os.symlink(os.readlink(source).replace(record.release, self._release.name), target)
            if self._account.other:
                os.chown(target, *owner, follow_symlinks=False)

    def withdraw(self) -> None:
        """Take the packages that :meth:`give` has put there out of the release."""
        with self._opened() as release:
            for top in self.record.tops if self.record else ():
                release.remove(top)
        self.record, self._given = None, {}

    # -- learning where builds write

    def _changed(self, release: UserTree, record: PackageCacheRecord) -> set[str]:
        return {
            entry.path
            for entry in self._entries(release, record)
            if entry.status.st_uid == self._account.uid
            and self._given.get(entry.path) not in {None, entry.status.st_ctime_ns}
        }

    def note_writes(self) -> None:
        """Remember which files were changed; call this before any of them is removed."""
        if self._links and self.record is not None and self.record.written is None:
            with self._opened() as release, suppress(FileNotFoundError):
                self._written.update(map(posixpath.dirname, self._changed(release, self.record)))

    def conclude(self, *, learns: bool) -> None:
        """Record that a build has succeeded with these packages.

        :param learns: whether later builds can be expected to write where this one did.
        """
        record = self.record
        if record is None:
            return
        written = record.written
        if self._links and learns and written is None:
            self.note_writes()
            written = sorted(self._written)
        concluded = replace(record, sources="", environment=self._environment, written=written)
        if concluded != record:
            self._save(concluded)

    def forget_writes(self) -> None:
        """Let the next build have copies again."""
        if self.record is not None and self.record.written is not None:
            self._save(replace(self.record, written=None))


def _linked_content(release: UserTree, path: str) -> bytes:
    """Return the content of a link's target, or random bytes if that isn't in the release."""
    text = release.link_text(path)
    if text is None:
        return b""
    target = posixpath.normpath(posixpath.join(posixpath.dirname(path), text))
    is_inside = not target.startswith(("/", ".."))
    return (is_inside and release.head(target, INPUT_BYTES_MAX)) or os.urandom(16)


def _tops(paths: Iterable[str]) -> set[str]:
    return {path[:-1] for path in paths if f"/{path}".endswith(f"/{PACKAGES}/")}


def _listing(tree: Path, tops: Iterable[str]) -> dict[str, os.stat_result]:
    """Return the entries of a tree of ood's own, each directory before its content."""
    found = {top: os.lstat(tree / top) for top in tops}
    directories = list(found)
    for directory in directories:
        with os.scandir(f"{tree}/{directory}") as entries:
            for entry in entries:
                path = f"{directory}/{entry.name}"
                found[path] = entry.stat(follow_symlinks=False)
                if entry.is_dir(follow_symlinks=False):
                    directories.append(path)
    return found


def _fingerprint(listing: Mapping[str, os.stat_result]) -> str:
    files = (
        (path, status.st_mode, status.st_size, status.st_mtime_ns)
        for path, status in listing.items()
        if not stat.S_ISDIR(status.st_mode)
    )
    return hashlib.sha256(ascii(sorted(files)).encode()).hexdigest()
