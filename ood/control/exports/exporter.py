"""Writes an app's archive: saves the app, takes what belongs to it alone, and checks the result."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from ood.common import userfiles
from ood.common.atomic import write_file
from ood.control.deploying.progress import DeploymentProgress
from ood.control.exports import cleaning
from ood.control.exports.exported_app import ExportedApp
from ood.control.exports.instructions import RUN, Instructions
from ood.control.exports.secret_search import REGISTRY, SecretSearch
from ood.control.exports.server_secrets import app_secrets, server_secrets
from ood.control.exports.workspace import ExportContext, RunChild, run_child, with_children
from ood.databases.logins import includes_database
from ood.databases.mariadb.dumps import DumpMetadata
from ood.databases.postgres.core import properties
from ood.databases.postgres.dumps import METADATA
from ood.detect.variables.running import read_app_variables
from ood.errors import ConflictError
from ood.model.apps.types import PROXY
from ood.model.data import app_archive as layout
from ood.model.data.app_archive import ArchivedDatabase, ArchiveManifest, ArchiveResult
from ood.model.data.backups import BackupInterruptedError
from ood.model.data.env_references import is_within
from ood.model.data.snapshots import DataGap
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.model.logins import Login
from ood.model.values.placeholders import MAIL
from ood.snapshots.inventory import CWD, DATA, RELEASE, app_trees, borrowed_database_gaps
from ood.snapshots.saved_app import RECORDS, SavedAppDirectory
from ood.system.redaction import is_env_file
from ood.system.requirements import admin_extensions

RELEASE_RECORD = "release.json"


@dataclass
class Export:
    """One export of the app ``name``.

    :ivar work: an empty directory that only ood's user can enter.
    """

    context: ExportContext
    name: str
    work: Path
    progress: DeploymentProgress

    def __post_init__(self) -> None:
        self._deps, self._top = self.context.deps, self.work / "archive"
        self._saved = SavedAppDirectory(self.work / "saved")
        self._notes: list[str] = []
        self._gaps: list[str] = []

    async def run(self, file: str) -> ArchiveResult:
        name, in_thread = self.name, self._deps.in_thread
        self._check(file)
        self.progress.step(f"copying {name}")
        try:
            unsaved = await self.context.archives.save(name, self._saved.path, whole=True)
        except BackupInterruptedError:
            reason = f"copying {name} was interrupted by an update or a restore"
            raise ConflictError(reason, "repeat the command") from None
        info, app = self._saved.read_info(), self._saved.read_settings(name)
        unsaved = (*unsaved, *borrowed_database_gaps(name, info.borrowed, ()))
        self._gaps += (gap.text for gap in unsaved)
        code, paths = self._places(app)
        await in_thread(self._take_files, app, code, paths)
        databases = self._take_dumps()

        self.progress.step("removing the server's secrets")
        bare = replace(app, env={}, source=None, root="")
        from_files = await in_thread(read_app_variables, self.context.home.apps, name, bare)
        search = await self._search({**from_files, **app.env})
        cleaner = cleaning.Cleaner(self._top, search, paths)
        edited = await run_child(in_thread, "searching files", cleaner.run)
        extensions = (
            *app.postgres_extensions,
            *await admin_extensions(self.context.databases, name),
        )
        directory = app.directory if app.release else os.path.relpath(app.cwd, app.own_directory)
        exported = ExportedApp(
            self._deps.store.document,
            name,
            replace(app, postgres_extensions=tuple(dict.fromkeys(extensions))),
            search,
            from_files=from_files,
            logins=[*databases],
            paths=paths,
            directory=directory,
        )
        for path, label in edited.items():
            is_replaced = label == REGISTRY or is_env_file(path) or "git token" in label
            (self._notes if is_replaced else self._gaps).append(f"{label}, overwritten in {path}")
        notes, gaps = (*exported.notes, *self._notes), (*self._gaps, *exported.gaps)
        manifest = ArchiveManifest(
            format=layout.FORMAT,
            name=name,
            time=info.time,
            platform=info.platform,
            code=code,
            directory="" if directory == "." else directory,
            paths=paths,
            databases=tuple(databases.values()),
            missing=tuple(search.overwrite_json((*gaps, *notes))),
            settings=exported.settings,
        )
        await self._describe(manifest, app, exported, search)

        self.progress.step("writing the archive")
        await self._write(file, search)
        return ArchiveResult(notes=notes, gaps=tuple(DataGap(app=name, text=text) for text in gaps))

    def _check(self, file: str) -> None:
        name, document, databases = self.name, self._deps.store.document, self.context.databases
        app = document.app(name)
        if app.type == PROXY:
            raise ConflictError(f"{name} only forwards requests, so it has nothing to export")
        if (main := document.deployed_with(name)) != name:
            raise ConflictError(f"{name} runs in the releases of {main}", f"export {main}")
        if len(databases.engines(name)) > len(databases.of(name)):
            raise ConflictError(f"{name} has a database on another server", "move it here first")
        if not app.release and is_within(str(self.work), os.path.realpath(app.own_directory)):
            reason = f"{app.own_directory}, the directory of {name}, contains ood's own files"
            raise ConflictError(reason, "give the app a directory of its own")
        if os.path.lexists(file):
            raise ConflictError(f"{file} already exists", "remove it, or choose another file")
        if not userfiles.is_directory(os.path.dirname(file)):
            raise ConflictError(f"{os.path.dirname(file)} is not a directory")

    def _places(self, app: App) -> tuple[str, dict[str, str]]:
        """Return the archive's directory for the code, and the places of all the app's paths."""
        code = f"releases/{app.release}" if app.release else layout.OWN_CODE
        paths = {app.checkout: code} if app.is_adopted else {}
        for name in (self.name, *app.former_names):
            for tree, path in app_trees(self.context.home.apps, name, app).items():
                place = layout.DATA if tree == DATA else code
                paths |= {path: place, os.path.realpath(path): place}
        return code, paths

    def _take_files(self, app: App, code: str, paths: dict[str, str]) -> None:
        (self._top / code).parent.mkdir(parents=True, mode=0o700)
        self._saved.tree(RELEASE if app.release else CWD).rename(self._top / code)
        self._saved.tree(DATA).mkdir(exist_ok=True, mode=0o700)
        self._saved.tree(DATA).rename(self._top / layout.DATA)
        logins = (f"{tree}/{name}" for tree in (code, layout.DATA) for name in cleaning.LEFT_OUT)
        if removed := cleaning.remove_paths(self._top, logins):
            self._notes.append(f"git's history, logins and caches: {', '.join(removed)}")
        for other, path in self._inner_apps(paths):
            if cleaning.remove_paths(self._top, [path]):
                self._gaps.append(f"{path}, which is the directory of the app {other}")

    def _inner_apps(self, paths: dict[str, str]) -> Iterator[tuple[str, str]]:
        document = self._deps.store.document
        own = os.path.realpath(document.app(self.name).cwd or "/")
        for other, app in document.without_app(self.name).apps.items():
            inner = os.path.realpath(app.cwd) if app.cwd and not app.is_companion else "/"
            for old, place in paths.items():
                if inner != old and is_within(inner, old) and not is_within(own, inner):
                    yield other, posixpath.join(place, os.path.relpath(inner, old))

    def _take_dumps(self) -> dict[Login, ArchivedDatabase]:
        """Take the dumps, but not the files beside them, which describe the database server."""
        databases, taken = self.context.databases, {}
        logins = {login.engine: login for login in databases.of(self.name)}
        for number, database in enumerate(self._saved.read_info().databases):
            login, file = logins[database.engine], databases.engine(database.engine).file
            if login.external and (others := self._other_owners(login)):
                self._gaps.append(f"the database {login.database}, which {others[0]} has too")
                continue
            if _has_unsaved_details(self._saved.dump(number)):
                self._gaps.append(
                    f"the settings of the database {login.database} (ALTER DATABASE), or the emoji "
                    "in its columns' definitions"
                )
            (self._top / layout.DATABASES).mkdir(exist_ok=True, mode=0o700)
            (self._saved.dump(number) / file).rename(self._top / layout.DATABASES / file)
            taken[login] = ArchivedDatabase(login.engine, login.database, file)
        return taken

    def _other_owners(self, login: Login) -> Sequence[str]:
        databases = self.context.databases
        return [
            other
            for other in databases.names()
            if other not in {self.name, *self._deps.store.document.components(self.name)}
            if any(
                includes_database(login, one) or includes_database(one, login)
                for one in databases.of(other)
            )
        ]

    async def _search(self, variables: dict[str, str]) -> SecretSearch:
        deps, document = self._deps, self._deps.store.document

        def keys(*names: str) -> set[bytes]:
            hosts = (host for name in names for host in document.app(name).hosts(name))
            return {*deps.certificates.export(hosts).values()}

        own_keys = keys(self.name) - keys(*document.without_app(self.name).apps)
        home, find = self.context.home.path, partial(cleaning.find_logins, self._top, variables)
        return SecretSearch(
            app_secrets(self.context, self.name, variables)
            | await deps.in_thread(server_secrets, home, document.settings, own_keys)
            | await run_child(deps.in_thread, "looking for tokens", find)
        )

    async def _describe(
        self, manifest: ArchiveManifest, app: App, exported: ExportedApp, search: SecretSearch
    ) -> None:
        """Add the manifest, the records, and the files that run the app without ood."""
        own = msgspec.convert(manifest.settings, App)
        mail = {key: text for key, text in own.env.items() if MAIL.search(text)}
        mail |= own.recipe.mail if own.recipe else {}
        node = self._deps.nodes.number(app.node_version()) if app.is_program else ""
        url = f"https://{own.main_host(self.name)}"
        url = "http://localhost:3000" if url.endswith(".localhost") else url
        texts = Instructions(manifest, own, mail, node if node[:1].isdigit() else "", url).files()
        files = {path: text.encode() for path, text in texts.items()}
        files[layout.MANIFEST] = msgspec.json.format(msgspec.json.encode(manifest)) + b"\n"
        if app.release:
            records = (self._saved.path / RECORDS).rename(self._top / layout.RECORDS)
            record = msgspec.json.decode((records / RELEASE_RECORD).read_bytes(), type=Release)  # noqa: TID251 - ood's own record
            plain = msgspec.to_builtins(exported.release(record))
            cleaned = search.unmistakable(in_packages=False).overwrite_json(plain)
            files[f"{layout.RECORDS}/{RELEASE_RECORD}"] = msgspec.json.encode(cleaned)
        for path, content in files.items():
            (self._top / path).parent.mkdir(exist_ok=True, mode=0o700)
            mode = 0o700 if path == RUN else 0o600
            write_file(self._top / path, content, mode=mode, durable=False)

    async def _write(self, file: str, search: SecretSearch) -> None:
        def write(run: RunChild) -> None:
            with userfiles.replacing(file) as output:
                run(
                    partial(cleaning.check_and_pack, self._top, self.name, search, output), [output]
                )

        await with_children(self._deps.in_thread, "packing files", write)


def _has_unsaved_details(dump: Path) -> bool:
    """Whether the file beside a dump has something of the app's that the dump lacks."""
    with suppress(FileNotFoundError):
        content = (dump / METADATA).read_bytes()
        saved = msgspec.json.decode(content, type=properties.DumpMetadata).properties  # noqa: TID251 - ood's own record
        return bool(saved and saved.settings)
    return bool(DumpMetadata.read(dump).spellings)
