"""Turns an untrusted archive into a saved app, and restores that as a new app."""

from __future__ import annotations

import json
import os
import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from shlex import join
from threading import Event
from typing import Any, TypeVar

import msgspec
from msgspec.structs import replace

from ood import actions
from ood.common import userfiles
from ood.common.background import run_shielded
from ood.common.progress import ProgressMeter
from ood.control.clones.rewriting import AddressRewriter
from ood.control.deploying.progress import DeploymentProgress
from ood.control.exports.cleaning import replace_link
from ood.control.exports.exporter import RELEASE_RECORD
from ood.control.exports.portable import SettingsFilter, is_remote_source, strings_in
from ood.control.exports.tar_reader import damaged, unpack
from ood.control.exports.tar_writer import paths_below
from ood.control.exports.workspace import ExportContext, run_child
from ood.control.settings.checks import check_user
from ood.control.settings.provenance import with_user_changes
from ood.databases.clients import DatabaseError
from ood.deploy.core.releases import is_release_id, is_ssh
from ood.errors import ConflictError, Remedy
from ood.model.apps.requirements import EXTENSIONS_KEY
from ood.model.data import app_archive as layout
from ood.model.data.app_archive import ArchiveManifest, ArchiveResult
from ood.model.data.snapshots import DataGap
from ood.model.deployment.release import Release, data_directory, release_directory
from ood.model.document import App
from ood.model.project_config import escapes_release
from ood.model.schema import APP_KEYS, changed_app, check_app, check_settable, parse_value
from ood.model.settings.exporting import GRANTED
from ood.persistent_files.records import INSTALLED
from ood.snapshots.inventory import CWD, RELEASE
from ood.snapshots.restoring.directory_ownership import has_content
from ood.snapshots.saved_app import (
    RECORDS,
    SavedAppDirectory,
    SavedAppInfo,
    SavedDatabase,
    release_record_paths,
)

T = TypeVar("T")

RECORD_BYTES_MAX = 32 << 20
"""Size of the manifest of a release with 300,000 files besides its packages."""
_DATABASE_NAME = re.compile(r"[\w$-]{1,64}", re.ASCII)


@dataclass
class Import:
    """One import of an archive as the app ``name``.

    :ivar work: an empty directory that only ood's user can enter.
    :ivar given: the administrator's settings, which overrule the archive's.
    """

    context: ExportContext
    name: str
    work: Path
    progress: DeploymentProgress
    given: Mapping[str, Any]

    def __post_init__(self) -> None:
        self._deps, self._top = self.context.deps, self.work / "archive"
        self._saved = SavedAppDirectory(self.work / "saved")
        self._is_root = os.geteuid() == 0
        self._owner = (userfiles.NOBODY,) * 2 if self._is_root else (os.geteuid(), os.getegid())

    async def run(self, file: str) -> ArchiveResult:
        name = self.name
        check_app(name, {"source": "/", "port": 1})  # the name is about to be used in paths
        check_settable(self.given)
        await self._check_new()
        self.progress.step("unpacking the archive")
        await run_child(
            self._deps.in_thread, "unpacking files", partial(unpack, file, self._top, self._owner)
        )
        manifest = _read(self._top / layout.MANIFEST, ArchiveManifest)
        places = self._places(manifest)
        moved = {old: places[place] for old, place in manifest.paths.items() if place in places}
        rewriter = AddressRewriter(paths={old: new for old, new in moved.items() if old[1:]})
        portable = SettingsFilter([*places.values()], manifest.directory)
        app = self._settings(manifest, rewriter.rewrite_json(manifest.settings), portable, places)
        self._saved.path.mkdir(mode=0o700)
        if app.release:
            self._take_records(app, portable, rewriter)
        else:
            relink = partial(_relink, self._top, places)
            await run_child(self._deps.in_thread, "checking links", relink)
        info = self._take_data(manifest, places)
        self.progress.step(f"loading the data into {name}")
        try:
            loaded = await run_shielded(self._load(info, app))
        except DatabaseError as error:
            for key, value in self._wanted(manifest):
                if key == EXTENSIONS_KEY:
                    command = join(("ood", "init", name, file, "-s", key, value))
                    error.add_remedies(Remedy("to let it have these extensions", command))
            raise
        return ArchiveResult(
            notes=(*loaded.notes, *self._notes(manifest, app)),
            gaps=(*loaded.gaps, *self._gaps(manifest, portable)),
        )

    async def _check_new(self) -> None:
        name, machines = self.name, self.context.machines
        if name in self._deps.store.document.apps:
            raise ConflictError(f"the app {name} already exists", "choose another name")
        await machines.prepare_restore(name)
        if self.context.archives.has_traces(name) or machines.of_deleted_app(name):
            reason = f"the data of a deleted app named {name} still exists"
            raise ConflictError(reason, "choose another name")

    def _places(self, manifest: ArchiveManifest) -> dict[str, str]:
        """Return where the archive's code and data go."""
        apps, release = str(self.context.home.apps), manifest.settings.get("release")
        is_release = isinstance(release, str) and is_release_id(release)
        directory = manifest.settings.get("directory", "") if release else manifest.directory
        if (
            manifest.code != (f"releases/{release}" if is_release else layout.OWN_CODE)
            or bool(release) != is_release
            or directory != manifest.directory
            or escapes_release(directory)
            or not all((self._top / tree).is_dir() for tree in (manifest.code, layout.DATA))
        ):
            raise damaged("the app's directories are missing")
        if is_release and "cwd" in self.given:
            raise ConflictError("only an app that ran in its own directory takes one (--cwd)")
        code = release_directory(apps, self.name, str(release))
        if not is_release:
            parent = Path("/srv") if self._is_root else Path.home()
            code = posixpath.normpath(str(self.given.get("cwd") or parent / self.name))
            if has_content(code):
                raise ConflictError(f"{code} is not empty", "choose another directory with --cwd")
        return {manifest.code: code, layout.DATA: data_directory(apps, self.name)}

    def _settings(
        self,
        manifest: ArchiveManifest,
        plain: Mapping[str, Any],
        portable: SettingsFilter,
        places: Mapping[str, str],
    ) -> App:
        document, configuration = self._deps.store.document, self.context.configuration
        values = portable.settings(plain)
        if (source := values.get("source")) and not self._may_fetch(source):
            values["source"] = self._no_source
        if not values.get("release"):
            code = places[manifest.code]
            values["cwd"] = posixpath.normpath(f"{code}/{manifest.directory}")
            values |= {"checkout": code} if manifest.directory else {}
        app = check_app(self.name, {**values, "port": configuration.free_port(document)})
        app = replace(
            app,
            port=app.port if app.serves_http else 0,
            confine=self._is_root and (app.is_program or bool(app.release)),
            private=app.private or (portable.has_dropped_rules and app.serves_http),
        )
        changes = {key: value for key, value in self.given.items() if key != "cwd"}
        app = with_user_changes(changed_app(self.name, app, changes), changes)
        check_user(app)
        configuration.checked(document.with_app(self.name, app))
        return app

    @property
    def _no_source(self) -> str:
        """A path that doesn't exist, and that no app can create."""
        return f"{self.context.home.apps}/{self.name}/source"

    def _may_fetch(self, source: str) -> bool:
        """Whether a source needs neither this server's files nor another app's deploy key."""
        others = self._deps.store.document.apps.values()
        has_key = not source.startswith("npm:") and is_ssh(source.removeprefix("git+"))
        return is_remote_source(source) and not (has_key and source in (a.source for a in others))

    def _take_records(self, app: App, portable: SettingsFilter, rewriter: AddressRewriter) -> None:
        source, target = self._top / layout.RECORDS, self._saved.path / RECORDS
        target.mkdir()
        record = _read(source / RELEASE_RECORD, Release)
        found, config = map(rewriter.rewrite_json, (record.found, record.config))
        record = portable.release(replace(record, found=found, config=config))
        is_fetched = self._may_fetch(record.source.partition(" ")[0])
        record = replace(
            record,
            name=str(app.release),
            node=app.node_choice,
            source=record.source if is_fetched else self._no_source,
        )
        (target / RELEASE_RECORD).write_bytes(msgspec.json.encode(record))
        for name in release_record_paths(Path(), "", "").keys() - {RELEASE_RECORD}:
            if (source / name).exists():
                plain = _read(source / name, object)
                paths = (text for text in strings_in(plain, keys=True) if text != INSTALLED)
                if any(path.startswith("/") or ".." in path.split("/") for path in paths):
                    raise damaged(f"{name} has a path outside the app")
                (target / name).write_text(json.dumps(plain), "utf-8")

    def _take_data(self, manifest: ArchiveManifest, places: Mapping[str, str]) -> SavedAppInfo:
        saved, is_own = self._saved, manifest.code == layout.OWN_CODE
        for place, tree in ((manifest.code, CWD if is_own else RELEASE), (layout.DATA,) * 2):
            path = (self._top / place).rename(saved.tree(tree))
            path.chmod(path.stat().st_mode & 0o750)
        databases = []
        for number, database in enumerate(manifest.databases):
            file = self._deps.databases.engine(database.engine).file
            if not (dump := self._top / layout.DATABASES / file).is_file():
                raise damaged(f"{file} is missing")
            saved.dump(number).mkdir(parents=True)
            os.chown(dump.rename(saved.dump(number) / file), os.geteuid(), os.getegid())
            name = database.name if _DATABASE_NAME.fullmatch(database.name) else ""
            databases.append(SavedDatabase(engine=database.engine, name=name, rows={}))
        return SavedAppInfo(
            name=self.name,
            time=manifest.time,
            release="" if is_own else manifest.code.partition("/")[2],
            platform=manifest.platform,
            owner=(self._owner[0], self._owner[1]),
            users={},
            groups={},
            files=0,
            size=0,
            databases=tuple(databases),
            directory=places[manifest.code] if is_own else "",
        )

    async def _load(self, info: SavedAppInfo, app: App) -> ArchiveResult:
        name, archives, store = self.name, self.context.archives, self._deps.store
        await self._check_new()  # unpacking has taken a while
        try:
            if self._is_root and app.user is None:  # even a static site's files aren't root's
                app = replace(app, user=await self._deps.data.make_user(name))
            self._saved.write(info, app)
            loaded = await archives.load(name, self._saved.path, spent=True)
        except BaseException:
            if name not in store.document.apps:
                await archives.discard(name)
            raise
        await self._deps.data.seal(name, store.document.app(name))
        notes = tuple(note.removeprefix(f"{name}: ") for note in loaded.notes)
        return ArchiveResult(notes=notes, gaps=loaded.gaps)

    def _wanted(self, manifest: ArchiveManifest) -> Iterator[tuple[str, str]]:
        """Yield the settings that only the administrator can grant, and hasn't."""
        for key in sorted((GRANTED & manifest.settings.keys()) - self.given.keys()):
            yield key, ",".join(parse_value(APP_KEYS, key, manifest.settings[key]))

    def _notes(self, manifest: ArchiveManifest, app: App) -> Iterator[str]:
        if app.source and app.source != self._no_source:
            yield f"its updates come from {app.source}"
        if app.domains:
            yield f"its domains are {', '.join(app.domains)}"
        yield from (f"the archive lacks {ascii(text)[1:-1]}" for text in manifest.missing)

    def _gaps(self, manifest: ArchiveManifest, portable: SettingsFilter) -> Iterator[DataGap]:
        for key, value in self._wanted(manifest):
            remedy = Remedy("if you trust these", actions.configure(self.name, {key: value}))
            yield DataGap(app=self.name, text=f"the setting {key}", remedies=(remedy,))
        if keys := sorted(portable.dropped - GRANTED):
            text = f"settings that reach beyond the app: {ascii(', '.join(keys))[1:-1]}"
            yield DataGap(app=self.name, text=text)


def _read(path: Path, kind: type[T]) -> T:
    if not path.is_file() or path.stat().st_size > RECORD_BYTES_MAX:
        raise damaged(f"{path.name} is missing or too large")
    try:
        return msgspec.convert(json.loads(path.read_bytes()), kind)  # noqa: TID251 - file names needn't be UTF-8
    except (ValueError, RecursionError, msgspec.ValidationError) as error:
        raise damaged(f"{path.name} is invalid: {error}") from None


def _relink(top: Path, places: Mapping[str, str], _interrupt: Event, _: ProgressMeter) -> None:
    """Keep the links between an app's own directory and its data directory, which now part."""
    for tree in places:
        for link in filter(Path.is_symlink, paths_below(top / tree)):
            target = posixpath.normpath(link.parent.relative_to(top) / os.readlink(link))
            other, slash, rest = target.partition("/")
            if other != tree and other in places:
                replace_link(link, places[other] + slash + rest)
