"""Plans the restoration of a saved app: its settings, user, release and directories."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from shlex import quote
from threading import Event

import msgspec

from ood import actions
from ood.common import userfiles
from ood.common.background import InThread
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.common.userfiles import remove_tree
from ood.deploy.releases.dropped_patches import Version, dropped_patches
from ood.deploy.releases.files import ReleaseFiles
from ood.deploy.releases.tarball import digest_of, platform
from ood.detect.variables.running import read_app_variables
from ood.errors import OodError, Remedy
from ood.events.consent import require_consent
from ood.interfaces import IAppData, INodeVersions, IReleases, IStore
from ood.model.apps.types import PROXY
from ood.model.conflicts import check_change
from ood.model.data.env_logins import as_placeholders
from ood.model.data.env_references import is_within
from ood.model.data.persistent_files import UNWATCHED
from ood.model.data.snapshots import DataGap
from ood.model.deployment.adoption import check_same_side_of_adoption
from ood.model.deployment.prebuilt import new_artifact_remedy
from ood.model.deployment.release import Release, SecurityFixOrder, data_directory
from ood.model.deployment.side_effects import Holdings, Loss, find_losses
from ood.model.document import BY_HAND, KEPT, App, Document, free_port, to_plain
from ood.model.schema.checks import parse_document
from ood.model.security.vulnerabilities import PackageFix
from ood.model.settings.key import fields_where
from ood.model.values.node_versions import SYSTEM
from ood.persistent_files.rebuilt_release import restore_written_files
from ood.persistent_files.records import WrittenPathsFile
from ood.persistent_files.release_tree import PASSAGE_MODE
from ood.recipes.exposure import check_stays_protected
from ood.snapshots.copying import tree_jobs
from ood.snapshots.inventory import CWD, DATA, RELEASE, app_trees
from ood.snapshots.replaceable_directory import chown_command
from ood.snapshots.restoring.database_loads import DatabaseLoads
from ood.snapshots.saved_app import (
    FOUND,
    RECORDS,
    OwnerMap,
    SavedAppDirectory,
    SavedAppInfo,
    release_record_paths,
)
from ood.system.accounts import find_account
from ood.system.packages import install_packages
from ood.system.users.app_users import user_with_home
from ood.system.users.usernames import PREFIX, candidate_usernames

REBUILDING = "rebuilding"
"""Directory with a copy of the saved release, and with the :data:`SOURCES` to rebuild it from."""
SOURCES = "sources"
SHAPE = fields_where(App, lambda key: key.shape)
"""Settings that say what an app is, and where its files are."""
INCIDENTAL = frozenset(
    {"running", "maintenance", "port", "user", "group", "machines", "observedPorts", "rolledBack"}
    | {"release", "origins", "shared", "nodeChoice", "accessId", "formerNames", "clonedSource"}
    | {"linkKey", "installed"}
)
"""Keys that ood maintains, or adapts to the machine; nobody misses their saved values."""

MergeRelease = Callable[[str, App, Release | None], App]
"""``merged(name, app, release)`` returns an existing app with another release."""
AdoptApp = Callable[[App, bool], App]
"""``adopted(app, is_new)`` returns a restored app that runs on this machine of a cluster."""


class AppRestorePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The settings, directories and release records that an app gets from a restore.

    :ivar app: the app's new settings.
    :ivar trees: the directories to replace, under the keys ``release``, ``cwd`` and ``data``.
    :ivar records: the content of the release's metadata files to write, by path.
    """

    app: App
    trees: Mapping[str, str]
    records: Mapping[str, str]


def is_new_here(present: App | None) -> bool:
    """Whether an app is absent from this machine, or is only a proxy to another server.

    :param present: the app's current settings on this machine, if any.
    """
    return present is None or present.type == PROXY


@dataclass(frozen=True)
class RestorePlanner:
    """Adapts a saved app's settings, user and release to this machine before a restore.

    This may create the app's user, install Node.js, and rebuild a release from another platform.

    :ivar apps: directory with all apps' files.
    :ivar merged: returns an existing app's settings, updated for another release.
    :ivar adopted: returns an app's settings, changed to run on this member of a cluster.
    """

    apps: Path
    store: IStore
    data: IAppData
    releases: IReleases
    nodes: INodeVersions
    merged: MergeRelease
    in_thread: InThread
    interrupt: Event
    adopted: AdoptApp

    def directory(self, name: str, saved: SavedAppDirectory) -> str:
        """Return where a saved app's own directory is restored; empty if it has none."""
        if not saved.tree(CWD).is_dir():
            return ""
        saved_app, present = saved.read_info(), self.store.document.apps.get(name)
        app = saved.read_settings(saved_app.name)
        if (
            present is not None
            and _has_shape(present, app)
            and saved_app.directory in {"", app.cwd}
        ):
            return present.cwd
        return saved_app.directory or app.cwd

    async def plan(
        self, name: str, saved: SavedAppDirectory, directory: str, notes: list[str]
    ) -> AppRestorePlan:
        """Prepare this machine for a saved app, and return the plan.

        :param directory: where its own directory goes; empty if that isn't replaced.
        :param notes: collects what the user has to know.
        :raises OodError: it can't run here.
        """
        document, saved_app = self.store.document, saved.read_info()
        present, app = document.apps.get(name), saved.read_settings(saved_app.name)
        if present is None or (present.type == PROXY and app.type != PROXY):
            app = await self._moved(name, app, document, saved)
            notes += _remarks(name, app, saved)
        else:
            check_same_side_of_adoption(name, present, app)
            if app.release and not (saved.tree(RELEASE) / present.directory).is_dir():
                present = _with_directory_of_release(name, present, notes)
            if app.private and not present.private and present.admin_probe and present.own_login:
                present = msgspec.structs.replace(present, private=True)
                remedy = Remedy("to check that and open it", actions.publish(name))
                notes.append(
                    f"it is private again: this data may be from before its setup; {remedy}"
                )
            await self._check_patches(name, present, app, saved)
            app = self._over(name, present, app, saved)
            if kept := [key for key, origin in app.origins.items() if origin == KEPT]:
                notes.append(f"it keeps the access rules of {KEPT}: {', '.join(kept)}")
        if (here := self.adopted(app, is_new_here(present))) != app:
            app = here
            notes.append(f"the app now runs only on {', '.join(app.machines)}, where its data is")
        if app.is_program or app.release is not None or saved.tree(DATA).is_dir():
            await self.data.prepare(name, app)
        if self.needs_rebuild(saved):
            return await self._built(name, app, saved, saved_app)
        try:
            await install_packages(app.system_packages)
        except OodError as error:  # its data matters more
            notes.append(f"warning: it lacks some of its systemPackages: {error}")
        try:
            app = await self._with_node(app, saved, is_new=is_new_here(present))
        except OodError as error:  # its data matters more
            notes.append(f"its Node.js version isn't installed: {error}")
        if saved_app.platform not in {"", platform()}:
            remedy = Remedy("to rebuild them", f"ood run {quote(name)} -- npm rebuild")
            remedy = new_artifact_remedy(name) if _origin(saved).prebuilt else remedy
            notes.append(f"its packages were built for {saved_app.platform}; {remedy}")
        planned: AppRestorePlan = await self.in_thread(self._copied, name, app, saved, directory)
        return planned

    async def _check_patches(
        self, name: str, present: App, app: App, saved: SavedAppDirectory
    ) -> None:
        """Ask for consent if the saved version lacks a security patch that the app has."""
        releases = self.releases.listed(name, present.deployed)
        current = next((release for release in releases if release.current), None)
        if current is None or present.clone_of:
            return
        now = Version(current, self.releases.placed(name, present).cwd)
        then = Version(None, str(saved.tree(CWD)))
        if app.release:
            then = Version(self._release(saved), str(saved.tree(RELEASE) / app.directory))
        require_consent(
            await self.in_thread(dropped_patches, name, releases, now, then, present.acknowledged)
        )

    def _over(self, name: str, present: App, app: App, saved: SavedAppDirectory) -> App:
        """Return the settings of an existing app once it has the saved files."""
        if not _has_shape(present, app):
            shape = {key: getattr(app, key) for key in SHAPE}
            shaped = msgspec.structs.replace(self.merged(name, present, None), **shape)
            if present.source and bool(present.cwd) == bool(app.cwd) and app.type != PROXY:
                shaped = shaped.with_source(present.source, present.ref)
            present = shaped
        merged = self.merged(name, present, self._release(saved) if app.release else None)
        persistent = tuple(dict.fromkeys((*present.shared, *app.shared)))
        restored = msgspec.structs.replace(
            merged, shared=persistent, node_choice=app.node_choice, installed=app.installed
        )
        document = self.store.document
        check_change(
            document, document.with_app(name, restored), root=os.geteuid() == 0, stored=True
        )
        check_stays_protected(document, document.with_app(name, restored))
        return parse_document({"apps": {name: to_plain(restored)}}).app(name)

    @staticmethod
    def needs_rebuild(saved: SavedAppDirectory) -> bool:
        """Whether a saved release has programs for another platform, and can be rebuilt."""
        saved_app = saved.read_info()
        is_foreign = bool(saved_app.release) and saved_app.platform not in {"", platform()}
        return is_foreign and not _origin(saved).prebuilt

    async def check(self, name: str, saved: SavedAppDirectory) -> None:
        """Install the Node and the system packages that a saved app needs.

        :raises InvalidError: the settings refer to something that this machine lacks.
        """
        app, document = saved.read_settings(saved.read_info().name), self.store.document
        here = msgspec.structs.replace(app, port=_port(name, app, document), machines=())
        check_change(document, document.with_app(name, here), root=os.geteuid() == 0, stored=True)
        await self._with_node(app, saved, is_new=True)
        await install_packages(app.system_packages)

    async def _with_node(self, app: App, saved: SavedAppDirectory, *, is_new: bool) -> App:
        """Install a saved app's Node; return its settings with that version."""
        version = app.node_version()
        if not app.is_program or version in self.nodes.present():
            return app
        if version == SYSTEM and not is_new and await self.nodes.machine() is not None:
            return app
        tree = saved.tree(RELEASE) / app.directory if app.release else saved.tree(CWD)
        wanted = msgspec.structs.replace(app, cwd=str(tree), release=None)
        if version != SYSTEM:  # native packages fit any version of the same major
            wanted = msgspec.structs.replace(wanted, node=version.partition(".")[0])
        choice = await self.nodes.choose(wanted)
        if choice is not None and version != SYSTEM and app.node_choice is not None:
            choice = msgspec.structs.replace(app.node_choice, version=choice.version)
        return msgspec.structs.replace(app, node_choice=choice)

    def leftover_settings(self, name: str, former: App | None, planned: App) -> App:
        """Return settings that describe the files that a deleted or moved app has left here.

        :param former: its last settings, if they are known.
        """
        app = planned if former is None else former
        files = ReleaseFiles(self.apps)
        complete = [entry for entry in sorted(files.entries(name))[::-1] if files.read(name, entry)]
        if app.release is not None and (former is None or app.release not in complete):
            app = msgspec.structs.replace(app, release=next(iter(complete), planned.release))
        return msgspec.structs.replace(app, user=planned.user, group=planned.group)

    async def make_owners(self, saved: SavedAppDirectory, apps: Iterable[str]) -> None:
        """Create the users of the ``apps`` that come later, if they own files of a saved app."""
        names = {
            app: {*candidate_usernames(app, data_directory(str(self.apps), app))}
            for app in apps
            if app not in self.store.document.apps and app != saved.read_info().name
        }
        for user in saved.read_info().users.values() if os.geteuid() == 0 else ():
            owners = [app for app in names if user in names[app]]
            if len(owners) == 1 and not userfiles.user_exists(user):
                await self.data.make_user(owners[0])

    async def remove_user(self, name: str) -> None:
        """Remove the user that was created for an app, unless another app runs as it."""
        user = user_with_home(data_directory(str(self.apps), name))
        if user and all(app.user != user for app in self.store.document.apps.values()):
            await self.data.remove_user(name, user)

    async def _moved(
        self, name: str, app: App, document: Document, saved: SavedAppDirectory
    ) -> App:
        """Adapt an app's settings to a machine without its user and port.

        :raises InvalidError: ood couldn't start with them, as when another app has its domain.
        """
        taken = {name, *document.apps, *document.without_app(name).former_names()}
        former = tuple(other for other in app.former_names if other not in taken)
        port = _port(name, app, document)
        app = msgspec.structs.replace(app, former_names=former, port=port, machines=())
        check_change(document, document.with_app(name, app), root=None, stored=True)
        user, group = app.user, app.group
        if os.geteuid() != 0:
            user = group = None
        elif (app.release is not None or app.is_program) and (
            user is None or user.startswith(PREFIX) or not userfiles.user_exists(user)
        ):
            user = _neighbours_user(app, document, saved) or await self.data.make_user(name)
            group = None
        return msgspec.structs.replace(app, user=user, group=group)

    @staticmethod
    def _release(saved: SavedAppDirectory) -> Release:
        content = (saved.path / RECORDS / "release.json").read_bytes()
        return msgspec.json.decode(content, type=Release)  # noqa: TID251 - ood's own record

    def _copied(
        self, name: str, app: App, saved: SavedAppDirectory, directory: str
    ) -> AppRestorePlan:
        """Plan to use the saved release."""
        contents, found = {}, app_trees(self.apps, name, app)
        files, account = ReleaseFiles(self.apps), find_account(app.user, app.group)
        if app.release is not None:
            kept = release_record_paths(self.apps, name, app.release)
            present = {
                one: path for one, path in kept.items() if (saved.path / RECORDS / one).exists()
            }
            contents = {
                str(path): (saved.path / RECORDS / one).read_text("utf-8")
                for one, path in present.items()
            }
            if path := present.get(FOUND):
                # The setting "shared" keeps the paths that were found since. Without their record,
                # the next release would link them although the data directory lacks them.
                paths = (
                    WrittenPathsFile(file).with_new(())
                    for file in (saved.path / RECORDS / FOUND, path)
                )
                contents[str(path)] = json.dumps([*dict.fromkeys(chain(*paths))])
        found = {tree: path for tree, path in found.items() if tree != CWD}
        found |= {CWD: directory} if directory else {}
        if app.release is not None and not files.directory(name, app.release).exists():
            files.make(name, app.release, account)
        present_trees = {one: path for one, path in found.items() if saved.tree(one).is_dir()}
        if os.path.isdir(found[DATA]):  # what it has got since must not come back with a release
            present_trees[DATA] = found[DATA]
        return AppRestorePlan(app=app, trees=present_trees, records=contents)

    async def _built(
        self, name: str, app: App, saved: SavedAppDirectory, saved_app: SavedAppInfo
    ) -> AppRestorePlan:
        """Plan to rebuild the release from the saved sources and their lock file."""
        home, account = self.apps / name, find_account(app.user, app.group)
        work = home / REBUILDING
        sources, whole = work / SOURCES, work / str(app.release)

        def copy() -> None:
            with suppress(FileNotFoundError):
                remove_tree(work, self.interrupt)
            work.mkdir()
            work.chmod(PASSAGE_MODE)
            owners = OwnerMap(saved_app, (account.uid, account.gid))
            for target, left_out in ((sources, UNWATCHED), (whole, frozenset[str]())):
                target.mkdir(mode=0o700)
                tree_jobs.copy_saved_tree(
                    saved.tree(RELEASE), target, self.interrupt, owners=owners, left_out=left_out
                )

        await self.in_thread(copy)
        try:
            digest = await self.in_thread(digest_of, sources)
            record = self._unused_release(name, digest)
            if record is None:
                order = SecurityFixOrder(
                    source=str(sources),
                    script=app.script,
                    answers=app.answers,
                    fixes=_origin(saved).fixes,
                )
                release = await self.releases.build(name, app, order, lambda *_: None)
                record = next(
                    new for new in self.releases.listed(name, None) if new.name == release
                )
            await self.in_thread(
                restore_written_files, home, account, whole, saved.path / RECORDS, record.name
            )
        finally:
            await self.in_thread(remove_tree, work, self.interrupt)
        merged = self.merged(name, app, record)
        app = msgspec.structs.replace(merged, shared=app.shared, node_choice=record.node)
        data = app_trees(self.apps, name, app)[DATA]
        return AppRestorePlan(app=app, trees={DATA: data}, records={})

    def _unused_release(self, name: str, digest: str) -> Release | None:
        """Return the release that an earlier plan built from these sources, unless it runs."""
        present = self.store.document.apps.get(name)
        current = None if present is None else present.release
        newest = next(iter(self.releases.listed(name, current)), None)
        return newest if newest and newest.digest == digest and not newest.current else None


class _Fixes(msgspec.Struct):
    """How a saved release was made; its repository may still lack its security fixes."""

    fixes: tuple[PackageFix, ...] = ()
    prebuilt: bool = False


def _origin(saved: SavedAppDirectory) -> _Fixes:
    return RecordFile(saved.path / RECORDS / "release.json", _Fixes, LIST_BYTES_MAX).record


def _neighbours_user(app: App, document: Document, saved: SavedAppDirectory) -> str | None:
    """Return the user of an app nested in ``app``'s directory, if ``app`` owned its files."""
    for other in document.apps.values() if app.cwd and not app.release else ():
        if other.cwd and other.user and is_within(other.cwd, app.cwd):
            with suppress(OSError):
                files = (saved.tree(CWD) / os.path.relpath(other.cwd, app.cwd)).lstat()
                is_owner = userfiles.directory_owner(other.cwd) == other.user
                if is_owner and files.st_uid == saved.read_info().owner[0]:
                    return other.user
    return None


def _port(name: str, app: App, document: Document) -> int:
    """Return the app's port, if it has one, or another if that is in use on this machine."""
    others = document.without_app(name)
    taken = {other.port for other in others.apps.values()}
    return free_port(others) if app.port and app.port in taken else app.port


def _has_shape(present: App, saved: App) -> bool:
    """Whether an existing app is of the same kind as a saved one, so that its settings suit it."""
    kinds = [(app.type, bool(app.cwd), app.is_set_up_in_place) for app in (present, saved)]
    return kinds[0] == kinds[1]


def _with_directory_of_release(name: str, app: App, notes: list[str]) -> App:
    """Drop the setting ``directory``, which a release from before the project moved lacks."""
    if app.origins.get("directory", BY_HAND) != BY_HAND:
        return app
    notes.append(
        f"the restored release has no {app.directory}, so the setting directory is unset; for the "
        f"next update: ood deploy {quote(name)} --directory {quote(app.directory)}"
    )
    return msgspec.structs.replace(app, directory="")


def _remarks(name: str, app: App, saved: SavedAppDirectory) -> Iterator[str]:
    """Yield what an app that is new on this machine still needs."""
    if any(certificate.startswith("file") for certificate in saved.certificates()):
        yield (
            "its certificate came from a file that ood doesn't watch on this server; copy the "
            "file here, then run: ood cert add CERTIFICATE KEY"
        )
    saved_app, tree = saved.read_info(), saved.tree(CWD)
    owner = saved_app.users.get(tree.stat().st_uid) if tree.is_dir() and not app.user else None
    if owner and os.geteuid() == 0 and not userfiles.user_exists(owner):
        yield (
            f"its files belong to root, because this server has no user {owner}; if an app writes "
            f"there: chown -R USER {quote(saved_app.directory or app.cwd)}"
        )
    if saved_app.real_directory not in {"", os.path.realpath(saved_app.directory)}:
        yield (
            f"{saved_app.directory} was a symlink to {saved_app.real_directory}, but isn't on "
            "this server; files written there no longer reach the app"
        )
    if not _origin(saved).prebuilt:  # its next artifact comes from elsewhere anyway
        yield from missing_source_remarks(name, app)


def missing_source_remarks(name: str, app: App) -> Iterator[str]:
    source = app.source or (app.cwd if app.release else "")
    path = source.removeprefix("file://")
    if path.startswith("/") and not userfiles.exists(path):
        yield (
            f"its source {source} isn't on this server; for the next update: ood deploy "
            f"{quote(name)} SOURCE"
        )


def unwritable_directory_gaps(
    name: str, app: App, saved: SavedAppDirectory, directory: str, inner: Iterable[str]
) -> Iterator[DataGap]:
    """Yield warnings for nested static sites that a restored app can no longer write to.

    They are restored before the app's user exists, so their files become root's.

    :param directory: the restored app's own directory.
    :param inner: the directories of other apps inside it.
    """
    for path in inner if app.user else ():
        with suppress(OSError):
            then = (saved.tree(CWD) / os.path.relpath(path, os.path.realpath(directory))).lstat()
            if (
                then.st_uid == saved.read_info().owner[0] != 0
                and userfiles.status(path).st_uid == 0
            ):
                yield DataGap(
                    app=name,
                    text=f"write permission for {path}, which another app serves",
                    remedies=(Remedy("", chown_command(str(app.user), path)),),
                )


def unprotected_data(
    name: str, app: App, saved: SavedAppDirectory, releases: IReleases
) -> list[Loss]:
    """Return the access rules that an app lacks for a backup which may be of a deleted namesake."""
    then = saved.read_settings(saved.read_info().name)
    is_own = any(release.name == then.release for release in releases.listed(name, None))
    if is_own or app.private or app.clone_of or not (then.hides_content and app.serves_http):
        return []
    losses = find_losses(name, Holdings(access=then), Holdings(access=app))
    return [loss._replace(text=f"unlike in the backup, {loss.text}") for loss in losses]


def unrestored_settings(app: App, saved: SavedAppDirectory) -> Iterator[str]:
    """Yield a note that lists the backup's settings which differ from the app's own.

    It shows no values, because some are secret.
    """
    now, then = to_plain(app), to_plain(saved.read_settings(saved.read_info().name))
    keys = [key for key in then if key not in {*INCIDENTAL, "env"} and then[key] != now.get(key)]
    keys += (
        f"env.{key}" for key, value in then.get("env", {}).items() if value != app.env.get(key)
    )
    if keys:
        yield (
            "the app keeps its current settings, but the backup has different values for "
            f"{', '.join(keys)} (extract it with --files DIRECTORY to see them)"
        )


def with_database_variables(app: App, saved: SavedAppDirectory, loads: DatabaseLoads) -> App:
    """Return ``app`` with the environment variables that its restored databases need.

    The variables of an unreachable external database are pointed at its replacement, also those
    in ``.env`` files, and a message about that is added to ``loads.notes``. Blocks on the disk.
    """
    env, saved_env = dict(app.env), saved.read_settings(saved.read_info().name).env
    for load in loads.loads:
        placeholder = f"{{{load.engine}."
        variables = {key: value for key, value in saved_env.items() if placeholder in value}
        is_found = variables.keys() & env or any(placeholder in value for value in env.values())
        if load.is_new or not is_found:
            env = variables | env
        if load.lost is None:
            continue
        tree = saved.tree(RELEASE) / app.directory if app.release else saved.tree(CWD)
        files = msgspec.structs.replace(app, cwd=str(tree), release=None, directory="", env=env)
        redirected = as_placeholders(read_app_variables(Path(), loads.name, files), load.lost)
        env = env | redirected
        done = f"ood has set {', '.join(redirected)}; " if redirected else ""
        loads.notes.append(
            f"the app has a new database on this server instead of {load.lost.database or 'one'} "
            f"on {load.lost.host}; {done}update any variable or file that still has the old "
            f"address, for example with {placeholder}url}} or {placeholder}host}}"
        )
    return msgspec.structs.replace(app, env=env)
