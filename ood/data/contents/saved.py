"""Saves a site into a directory, reads it from there, and checks that it can be restored.

==========================  =============================================================
``site.json``               its description, written when everything else is complete
``config.json``             its settings
``TREE/``                   ``release``, ``cwd`` and ``data``: copies of its directories
``TREE.json``               their contents
``records/``                ood's records of its release
``certificates/``           its certificates, with their keys
``databases/NUMBER/``       dumps
==========================  =============================================================

Only ood's own user may enter it, so all names in it can be trusted.
"""

from __future__ import annotations

import grp
import os
import pwd
import shutil
import tempfile
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import Any, TypeVar
from urllib.parse import unquote_to_bytes

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common import userfiles
from ood.common.atomic import replace_file, room_bytes
from ood.common.clock import Periodic, stamp, wall_time
from ood.common.userfiles import remove_tree
from ood.data.contents import sqlite
from ood.data.contents.copying import Copied, EarlierCopy, NoRoomError, Owner, Reader, TreeCopy
from ood.data.contents.directories import CWD, DATA, RELEASE, STAGING, opened, site_directories
from ood.data.contents.interruption import Interruption
from ood.errors import ConflictError, NotFoundError, OodError
from ood.interfaces.data import IDatabaseEngine
from ood.model.document import App, Document
from ood.model.logins import Login
from ood.model.schema.checks import parse_document
from ood.procmon.releases.archive import has_programs, platform
from ood.procmon.system.accounts import SystemUser, find
from ood.store.file import encode
from ood.text.jsontext import parse_json

FORMAT = 1
"""Version of this format; newer ones are refused."""
RECORDS = "records"
CERTIFICATES = "certificates"
DATABASES = "databases"
SPACE_CHECK_SECONDS = 0.25
"""Interval between checks of free space during a dump, which writes a few hundred MB/s."""

T = TypeVar("T")

K = TypeVar("K")
TEMPORARY = ".check-"
"""Prefix of temporary directories, which the next ood removes if this one is stopped."""


class SavedDatabase(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """:ivar engine: the name of its engine; ``name`` is the database's name.
    :ivar external: login for an external database, which another machine can use, too.
    :ivar rows: number of rows by table, or of keys, before and after the dump.
    """

    engine: str
    name: str
    rows: Mapping[str, tuple[int, int]]
    external: Login | None = None


class SavedSite(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """:ivar time: time of the copy, as RFC 3339 in UTC.
    :ivar release: its release; empty if it ran its own directory.
    :ivar platform: platform of its programs; empty for any.
    :ivar owner: ids of the site's user and group.
    :ivar users: names of files' other owners, by id.
    :ivar size: in bytes.
    :ivar outside: targets of links to other files of the site, which aren't included.
    """

    name: str
    time: str
    release: str
    platform: str
    owner: Owner
    users: Mapping[int, str]
    groups: Mapping[int, str]
    files: int
    size: int
    databases: tuple[SavedDatabase, ...] = ()
    outside: tuple[str, ...] = ()
    format: int = FORMAT


class SavedDirectory:
    """Reads and writes a saved site's records.

    :ivar path: its directory.
    """

    def __init__(self, path: Path) -> None:
        self.path = path

    def tree(self, name: str) -> Path:
        """Return the copy of one of the site's directories."""
        return self.path / name

    def dump(self, number: int) -> Path:
        return self.path / DATABASES / str(number)

    def write_copied(self, tree: str, copied: Copied) -> None:
        replace_file(self.path / f"{tree}.json", msgspec.json.encode(copied), durable=False)

    def copied(self, tree: str) -> Copied:
        """Return the record of what the copy of a tree contains."""
        return self._read(f"{tree}.json", Copied)

    def write_certificates(self, copied: Mapping[str, bytes]) -> None:
        """Store certificates with their keys."""
        directory = self.path / CERTIFICATES
        directory.mkdir(mode=0o700)
        for name, pem in copied.items():
            replace_file(directory / name, pem, durable=False)

    def certificates(self) -> Mapping[str, bytes]:
        return {path.name: path.read_bytes() for path in (self.path / CERTIFICATES).glob("*")}

    def write(self, site: SavedSite, app: App) -> None:
        document = encode(Document(apps={site.name: app}))
        replace_file(self.path / "config.json", document, durable=False)
        replace_file(self.path / "site.json", msgspec.json.encode(site) + b"\n")

    def site(self) -> SavedSite:
        """Return the description of the saved site.

        :raises OodError: there is none, or it needs a newer ood.
        """
        plain = self._read("site.json", dict[str, Any])
        if plain.get("format", 0) > FORMAT:
            raise ConflictError(f"{self.path} was written by a newer ood", "update ood first")
        return self._read("site.json", SavedSite)

    def app(self, name: str) -> App:
        """Return the site's settings, which may route to apps that aren't in this document."""
        return parse_document(parse_json((self.path / "config.json").read_bytes())).app(name)

    def _read(self, name: str, kind: type[T]) -> T:
        try:
            return msgspec.json.decode((self.path / name).read_bytes(), type=kind)  # noqa: TID251 - ood's own record
        except (OSError, msgspec.DecodeError):
            raise NotFoundError(f"there is no complete saved site in {self.path}") from None


class Owners:
    """Maps the owners of a saved site's files to this machine's users.

    Files of an unknown owner become root's, because the site's other users must not be able to read
    them.

    :param owner: ids of the site's user and group on this machine.
    """

    def __init__(self, site: SavedSite, owner: Owner) -> None:
        self._users = {0: 0, **_known(site.users, lambda uid: pwd.getpwnam(site.users[uid]).pw_uid)}
        self._groups = {
            0: 0,
            **_known(site.groups, lambda gid: grp.getgrnam(site.groups[gid]).gr_gid),
        }
        self._users[site.owner[0]], self._groups[site.owner[1]] = owner

    def __call__(self, uid: int, gid: int) -> Owner:
        return self._users.get(uid, 0), self._groups.get(gid, 0)


def _known(keys: Iterable[K], find: Callable[[K], T]) -> dict[K, T]:
    """Look up users or groups; skip those that this machine doesn't have."""
    found = {}
    for key in keys:
        with suppress(KeyError):
            found[key] = find(key)
    return found


def records(apps: Path, name: str, release: str) -> dict[str, Path]:
    """Return the files with ood's records about a release, by their names in a copy."""
    return {
        "release.json": apps / name / "releases" / f"{release}.json",
        "manifest.json": apps / name / "manifests" / f"{release}.json",
        "beside.json": apps / name / "beside.json",
    }


class SiteCopy:
    """Copies the files of one site; blocks on the disk.

    :param apps: directory with all apps' files.
    :param interrupt: set to interrupt copying.
    :param earlier: a previous copy on this machine, whose unchanged files are reused.
    :param workers: the site's processes.
    """

    def __init__(
        self,
        apps: Path,
        name: str,
        app: App,
        *,
        interrupt: Event,
        earlier: SavedDirectory | None,
        workers: tuple[int, ...],
    ) -> None:
        self._apps = apps
        self._name = name
        self._app = app
        self._interrupt = interrupt
        self._earlier = earlier
        self._workers = workers
        self._trees = site_directories(apps, name, app)

    def write(self, target: SavedDirectory) -> None:
        """Copy everything except databases.

        :raises OodError: something can't be copied.
        """
        target.path.mkdir(parents=True, exist_ok=True, mode=0o700)
        target.path.chmod(0o700)
        if os.listdir(target.path):
            raise ConflictError(f"{target.path} is not empty", "specify a new or empty directory")
        account = find(self._app.user, self._app.group)
        for tree, path in self._trees.items():
            if userfiles.is_directory(path):
                self._copy(tree, path, target, account)
            elif tree == RELEASE:
                raise NotFoundError(f"the files of {self._name} are not on this machine")
        if self._app.release is not None:
            (target.path / RECORDS).mkdir()
            for kept, file in records(self._apps, self._name, self._app.release).items():
                with suppress(FileNotFoundError):
                    shutil.copyfile(file, target.path / RECORDS / kept)

    def _copy(self, tree: str, path: str, target: SavedDirectory, account: SystemUser) -> None:
        owners = frozenset({account.uid, userfiles.owner_of(path)})
        inside = [os.path.realpath(one) for one in self._trees.values()]
        work = TreeCopy(
            Reader(account.identity, owners, tuple(inside), self._workers),
            earlier=self._earlier_copy(tree),
            interrupt=self._interrupt,
            left_out=(STAGING,),
        )
        copy = target.tree(tree)
        copy.mkdir(mode=0o700)
        with opened(path) as source:
            work.copy(source, str(copy), path)
        target.write_copied(tree, work.copied)

    def _earlier_copy(self, tree: str) -> EarlierCopy | None:
        if self._earlier is None:
            return None
        try:
            copied = self._earlier.copied(tree)
        except OodError:
            return None
        return EarlierCopy(str(self._earlier.tree(tree)), copied)

    def complete(self, target: SavedDirectory, databases: tuple[SavedDatabase, ...]) -> None:
        """Write the copy's description, once it is complete."""
        present = [tree for tree in self._trees if target.tree(tree).is_dir()]
        copies = [target.copied(tree) for tree in present]
        account = find(self._app.user, self._app.group)
        programs = any(has_programs(target.tree(tree)) for tree in present)
        users = {uid for copy in copies for uid in copy.users}
        groups = {gid for copy in copies for gid in copy.groups}
        site = SavedSite(
            name=self._name,
            time=stamp(wall_time()),
            release=self._app.release or "",
            platform=platform() if programs else "",
            owner=(account.uid, account.gid),
            users=_known(users, lambda uid: pwd.getpwuid(uid).pw_name),
            groups=_known(groups, lambda gid: grp.getgrgid(gid).gr_name),
            files=sum(copy.files for copy in copies),
            size=sum(copy.size for copy in copies) + _size(target.path / DATABASES),
            databases=databases,
            outside=tuple(sorted({path for copy in copies for path in copy.outside})),
        )
        target.write(site, self._app)


async def write_dump(
    engine: IDatabaseEngine, login: Login, directory: Path, clock: IReactorTime
) -> None:
    """Dump a database, but leave enough space on the disk for sites.

    :raises NoRoomError: the dump doesn't fit.
    """
    full = Interruption()

    def check() -> None:
        if room_bytes(os.statvfs(directory)) < 0:
            full.set()

    checks = Periodic(clock, SPACE_CHECK_SECONDS, check)
    try:
        checks.now()
        await full.run(engine.dump, login, directory)
    except OodError:
        check()  # the disk may have filled up between two checks
        if not full.is_set():
            raise
    finally:
        checks.stop()
    check()
    if full.is_set():
        reason = f"there isn't enough disk space for a dump of the database {login.database}"
        raise NoRoomError(reason, "free some space, then try again", 0)


def _size(directory: Path) -> int:
    """Return the size of all files in one of ood's directories."""
    return sum(path.lstat().st_size for path in directory.rglob("*"))


class DamagedError(OodError):
    """A saved site can't be restored."""

    code = "damaged"


def check_files(saved: SavedDirectory, scratch: Path, interrupt: Event) -> None:
    """Copy a saved site's directories, and open its SQLite databases; blocks on the disk.

    :param scratch: temporary directory for the copy.
    """
    saved.app(saved.site().name)
    scratch.mkdir(exist_ok=True, mode=0o700)
    for tree in (RELEASE, CWD, DATA):
        if not saved.tree(tree).is_dir():
            continue
        directory = tempfile.mkdtemp(prefix=TEMPORARY, dir=scratch)
        try:
            _check_tree(saved, tree, directory, interrupt)
        finally:
            remove_tree(directory, interrupt)


def _check_tree(saved: SavedDirectory, tree: str, directory: str, interrupt: Event) -> None:
    recorded, work = saved.copied(tree), TreeCopy(None, interrupt=interrupt)
    with opened(str(saved.tree(tree))) as source:
        work.copy(source, directory, str(saved.tree(tree)))
    found = work.copied
    if found.files != recorded.files:
        raise DamagedError(f"the saved {tree} has {found.files} files instead of {recorded.files}")
    for path, rows in recorded.databases.items():
        name = os.fsdecode(unquote_to_bytes(path))
        try:
            exact = {table: (count, count) for table, count in rows.items()}
            check_rows(path, exact, sqlite.counts(f"{directory}/{name}"))
        except sqlite.DamagedDatabaseError as error:
            raise DamagedError(f"the saved database {path} is damaged: {error}") from None


def check_rows(
    database: str, recorded: Mapping[str, tuple[int, int]], found: Mapping[str, int]
) -> None:
    """Compare a database's row counts at the time of saving with those after loading.

    :param recorded: numbers by table before and after saving, because visitors may have written
        meanwhile.
    :raises DamagedError: they differ.
    """
    for table, span in recorded.items():
        rows = found.get(table)
        if rows is None or not min(span) <= rows <= max(span):
            actual = "no table" if rows is None else f"{rows} rows in"
            raise DamagedError(f"{database} has {actual} {table} instead of {span[0]}")
