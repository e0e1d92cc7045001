"""An app's data, below ``apps/APP/`` of the home, beside its releases.

==========================================  =============================================
``apps/APP/data/``                          the app's home, which belongs to its user
``apps/APP/manifests/RELEASE.json``         the files of a complete release: what differs
                                            later was written by the app
``apps/APP/beside.json``                    what it has written outside its own directory
==========================================  =============================================
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from zope.interface import implementer

from ood.common.atomic import replace_file
from ood.common.background import InThread, Pending
from ood.errors import ReleaseError, WorkerError
from ood.interfaces import IAppData
from ood.model.document import App
from ood.model.release import data_directory, release_directory
from ood.model.written import Written
from ood.procmon.appdata.beside import DIRECTORY, UP, KeptPaths, files_beside, written_beside
from ood.procmon.appdata.tree import DIRECTORY_MODE, Tree, change_owner
from ood.procmon.appdata.users import SystemUsers, home_of
from ood.procmon.core.usernames import PREFIX
from ood.procmon.core.written import SQLITE_SIDECARS, Files, Version, outermost, written
from ood.procmon.system.accounts import SystemUser, find
from ood.procmon.system.runner import Runner

PASSAGE_MODE = 0o711
"""Mode of the parent directories: the app's user can traverse but not list them."""

_NOT_TEXT = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")
"""Control characters, and bytes that aren't UTF-8."""


@implementer(IAppData)
class AppData(Service):
    """Manages each app's data directory and system user.

    :param apps: the directory with all apps' files.
    :param in_thread: runs blocking functions.
    """

    def __init__(
        self, reactor: IReactorProcess, clock: IReactorTime, apps: Path, in_thread: InThread
    ) -> None:
        self._apps = apps
        self._in_thread = in_thread
        self._users = SystemUsers(Runner(reactor, clock), clock, in_thread)
        self._pending = Pending()

    def stopService(self) -> Deferred[None]:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        return self._pending.ended()

    # -- IAppData

    def make_user(self, name: str, user: str | None = None) -> Deferred[str]:
        home = data_directory(str(self._apps), name)
        return self._pending.wait_for(Deferred.fromCoroutine(self._users.make(name, home, user)))

    def remove_user(self, name: str, user: str) -> Deferred[None]:
        home = data_directory(str(self._apps), name)
        return self._pending.wait_for(Deferred.fromCoroutine(self._users.remove(user, home)))

    def settle(self, name: str, app: App) -> Deferred[None]:
        return self._pending.wait_for(Deferred.fromCoroutine(self._settle(name, app)))

    async def _settle(self, name: str, app: App) -> None:
        if os.geteuid() != 0:
            return
        if app.user and app.user.startswith(PREFIX) and home_of(app.user) is None:
            _ = await self.make_user(name, app.user)
        with suppress(WorkerError):  # the app's start reports a missing user
            account = find(app.user, app.group)
            _ = await self._do(lambda: self._give(name, account.uid, account.gid))

    async def lend(self, name: str, app: App) -> int | None:
        if os.geteuid() != 0:
            return None
        try:
            account = find(app.user, app.group)
        except WorkerError:  # the restart reports a missing user
            return None
        found: int | None = await self._do(lambda: self._give(name, account.uid))
        return found

    async def take_back(self, name: str, user: int) -> None:
        _ = await self._do(lambda: self._give(name, user))

    def prepare(self, name: str, app: App) -> Deferred[None]:
        return self._do(lambda: self._prepare(name, find(app.user, app.group)))

    def written(self, name: str, app: App) -> Deferred[Written]:
        return self._do(lambda: self._written(name, app))

    def share(
        self, name: str, app: App, before: App | None, along: Iterable[str]
    ) -> Deferred[None]:
        return self._do(lambda: self._share(name, app, before, along))

    def _do(self, work: Any) -> Deferred[Any]:
        return self._pending.wait_for(self._in_thread(_explained, work))

    # -- in a thread

    def _data(self, name: str) -> Path:
        return Path(data_directory(str(self._apps), name))

    def _prepare(self, name: str, account: SystemUser) -> None:
        data = self._data(name)
        for passage in (self._apps, data.parent):
            passage.mkdir(exist_ok=True)
            passage.chmod(PASSAGE_MODE)
        with suppress(FileExistsError):
            data.mkdir(mode=DIRECTORY_MODE)
        if os.geteuid() == 0:
            change_owner(data, account.uid, account.gid)

    def _give(self, name: str, uid: int, gid: int | None = None) -> int | None:
        """Change the owner of the app's data and releases; return the previous one if different.

        :param gid: the new group; None keeps the old one.
        """
        kept = (self._data(name), *(self._apps / name / "releases").glob("*/"))
        before = [change_owner(directory, uid, gid) for directory in kept if directory.is_dir()]
        return next((owner for owner in before if owner != uid), None)

    def _release(self, name: str, app: App) -> Path:
        assert app.release is not None, "only releases share data"
        return Path(release_directory(str(self._apps), name, app.release))

    def _is_local(self, name: str, app: App) -> bool:
        """Whether the files of the app's release are on this machine; a new machine has none."""
        return app.release is not None and os.path.isdir(self._release(name, app))

    def _written(self, name: str, app: App) -> Written:
        if not self._is_local(name, app):
            return Written()
        release = self._release(name, app)
        with Tree(release, find(app.user, app.group), app.directory) as tree:
            now = tree.files()
        before = _manifest(release)
        if before is None:  # made by an older ood: the original files predate the record
            complete = Path(f"{release}.json").stat().st_mtime_ns
            before = {path: version for path, version in now.items() if version[0] <= complete}
        return _storable(written(before, now), now)

    def _share(self, name: str, app: App, before: App | None, along: Iterable[str]) -> None:
        account = find(app.user, app.group)
        self._prepare(name, account)
        with ExitStack() as stack:
            data = stack.enter_context(Tree(self._data(name), account))
            new = stack.enter_context(Tree(self._release(name, app), account, app.directory))
            _write_manifest(self._release(name, app), app.directory, new, account)
            old = None
            if before is not None and self._is_local(name, before):
                old = stack.enter_context(
                    Tree(self._release(name, before), account, before.directory)
                )
            for path in outermost(app.shared):
                _share_one(path, data, new, old)
            if old is not None:
                _bring_along(along, new, old)
        if app.directory:
            self._share_beside(name, app, before, account)

    def _share_beside(self, name: str, app: App, before: App | None, account: SystemUser) -> None:
        """Link files that the app wrote outside its own directory into a release."""
        kept = KeptPaths(self._apps / name / "beside.json")
        with ExitStack() as stack:
            new = stack.enter_context(Tree(self._release(name, app), account))
            old, wrote = None, Written()
            if before is not None and self._is_local(name, before):
                old = stack.enter_context(Tree(self._release(name, before), account))
                manifest = _manifest(self._release(name, before))
                wrote = written_beside(manifest, old, before.directory)
                _bring_along(wrote.along, new, old)
            paths = kept.with_new(wrote.shared)
            if not paths:
                return
            with Tree(self._data(name), account) as data:
                if not data.is_real(DIRECTORY):
                    data.make_directory(DIRECTORY)
            data = stack.enter_context(Tree(self._data(name), account, DIRECTORY))
            for path in outermost(paths):
                _share_one(path, data, new, old)


def _storable(wrote: Written, files: Files) -> Written:
    """Bring along the files whose paths the setting ``shared`` can't hold."""
    odd = {path for path in wrote.shared if _NOT_TEXT.search(path)}
    directories = tuple(f"{path}/" for path in odd)
    along = (path for path in files if path in odd or path.startswith(directories))
    return Written(tuple(path for path in wrote.shared if path not in odd), (*wrote.along, *along))


def _manifest_path(release: Path) -> Path:
    return release.parents[1] / "manifests" / f"{release.name}.json"


def _manifest(release: Path) -> Files | None:
    try:
        plain = json.loads(_manifest_path(release).read_bytes())  # noqa: TID251 - ood's own record
        return msgspec.convert(plain, dict[str, Version])
    except (OSError, ValueError, msgspec.ValidationError):
        return None


def _write_manifest(release: Path, directory: str, tree: Tree, account: SystemUser) -> None:
    """Record the files of a release, once, and forget deleted releases."""
    path = _manifest_path(release)
    path.parent.mkdir(exist_ok=True, mode=0o700)
    for other in path.parent.iterdir():
        if not os.path.isdir(release.with_name(other.stem)):
            other.unlink()
    if not path.exists():
        with Tree(release, account) as whole:
            beside = {"": (0, 0), **files_beside(whole, directory)}
        files = {**tree.files(), **{f"{UP}{name}": version for name, version in beside.items()}}
        replace_file(path, json.dumps(files).encode())  # msgspec refuses names that aren't UTF-8


def _share_one(path: str, data: Tree, new: Tree, old: Tree | None) -> None:
    """Move ``path`` to the data directory, and link it into both releases."""
    plain = path.rstrip("/")
    if old is not None and old.is_real(plain):
        _take_back(old, data, plain)
        _take(data, old, plain)
        old.link(plain, data.path / plain)
    elif not data.is_real(plain):
        if new.is_real(plain):
            _take(data, new, plain)
        elif path != plain or "." not in plain.rpartition("/")[2].lstrip("."):
            data.make_directory(plain)  # the app creates a file itself, through the link
    new.link(plain, data.path / plain)


def _bring_along(paths: Iterable[str], new: Tree, old: Tree) -> None:
    """Hard-link files into a release, unless they have been shared or deleted meanwhile."""
    for path in paths:
        if old.is_real(path):
            with suppress(FileNotFoundError):
                new.join(old, path)


def _take_back(release: Tree, data: Tree, directory: str) -> None:
    """Replace the links to shared paths in ``directory`` with their targets.

    The directory is about to take the place of the one that holds them.
    """
    for path in release.links_into(data, directory):
        release.remove(path)
        if data.is_real(path):
            _take(release, data, path)


def _take(target: Tree, source: Tree, path: str) -> None:
    """Move ``path`` to ``target``, along with a database's auxiliary files."""
    target.take(source, path)
    for end in SQLITE_SIDECARS:
        if source.is_real(path + end):
            target.take(source, path + end)


def _explained(work: Any) -> Any:
    """Run ``work``, translating disk errors into messages for the user."""
    try:
        return work()
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        reason = f"can't keep the app's data: {where}{error.strerror}"
        raise ReleaseError(
            reason, "check whether the disk is full, or a directory was replaced with a link"
        ) from None
