"""Gives a clone its release and data: by a restore of its original, or by a first deployment."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from ood import actions
from ood.common.atomic import replace_file
from ood.common.background import wait_shielded
from ood.control.apps.configuration import ConfigCommands
from ood.control.apps.new_app import NewAppTarget
from ood.control.clones.conversion import convert_to_clone
from ood.control.clones.envfiles import keep_env_files
from ood.control.clones.rewriting import AddressRewriter
from ood.control.clones.settings import CloneBlueprint, source_digest, with_file_variables
from ood.control.clones.signing_keys import AppKeys, keys_for_clones, recipe_keys
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.pipeline import Pipeline
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.release_records import release_record, releases_of
from ood.control.machines import Machines
from ood.control.settings.provenance import complete_order
from ood.deploy.releases.files import ReleaseFiles
from ood.detect.variables.paths import TOP_DIRECTORIES, used_paths
from ood.detect.variables.running import read_app_variables
from ood.errors import ConflictError, DataLossRiskError, LossyRemedy, Remedy
from ood.interfaces.data import IAppArchives, IDatabases
from ood.model import logins
from ood.model.app_mail import mail_passwords
from ood.model.data.backups import BackupInterruptedError
from ood.model.data.env_references import SYSTEM_DIRECTORIES
from ood.model.data.tables import abbreviate_names
from ood.model.deployment.adoption import paths_in_clone
from ood.model.deployment.clones import CloneOrder
from ood.model.deployment.prebuilt import inherit_prebuilt, new_artifact_remedy
from ood.model.deployment.release import FACTS, DeployOrder, data_directory, release_directory
from ood.model.document import App, Document
from ood.model.secret_values import with_own_variables
from ood.snapshots.saved_app import SavedAppDirectory
from ood.system.accounts import blocking_path, find_account


@dataclass(frozen=True, kw_only=True)
class Cloner:
    """Gives a clone its release and data, by copying the original app or deploying afresh.

    :ivar apps: the directory with all apps' files.
    """

    apps: Path
    deps: Dependencies
    archives: IAppArchives
    databases: IDatabases
    machines: Machines
    deployments: Deployments
    configuration: ConfigCommands

    async def blueprints(
        self,
        names: Mapping[str, str],
        ports: Mapping[str, int],
        order: CloneOrder,
        visitors: Mapping[str, str],
    ) -> list[CloneBlueprint]:
        """Return a blueprint for the clone of each app in ``names``.

        :param names: the clones by their originals.
        :param ports: by clone.
        """
        apps = {original: self.deps.store.document.app(original) for original in names}
        addresses = AddressRewriter(
            hosts={
                host: App().main_host(names[original])
                for original, app in apps.items()
                for host in app.hosts(original)
            },
            ports={str(app.port): str(ports[names[key]]) for key, app in apps.items() if app.port},
            paths=await self.deps.in_thread(self._paths, apps, names),
            passwords=self.databases.withheld_passwords(next(iter(names))),
        )
        files = {
            original: await self.deps.in_thread(self._from_files, original, app)
            for original, app in apps.items()
        }
        keys = keys_for_clones(
            {each: await self._keys(each, names[each], files[each]) for each in apps}
        )
        return [
            CloneBlueprint(
                original=original,
                app=app,
                order=order,
                names=names,
                addresses=addresses,
                from_files=files[original],
                logins=self.databases.of(original),
                password_hashes=visitors,
                mail_passwords=mail_passwords(self.deps.releases.placed(original, app)),
                signing_keys=keys[original],
            )
            for original, app in apps.items()
        ]

    async def _keys(self, original: str, name: str, from_files: Mapping[str, str]) -> AppKeys:
        document = self.deps.store.document
        app, clone = document.app(original), document.apps.get(name)
        if not app.is_program:
            return AppKeys(keys=(), env={})
        own = await self.deps.in_thread(self._from_files, name, clone) if clone else {}
        in_code = (await self.deps.analyzer.of(original, app)).variables.signing_keys
        return AppKeys(
            keys=(*in_code, *recipe_keys(app)),
            env=with_file_variables(app, from_files),
            of_clone=with_file_variables(clone or App(), own),
        )

    def _from_files(self, name: str, app: App) -> Mapping[str, str]:
        return read_app_variables(self.apps, name, replace(app, env={}, source=None, root=""))

    def _paths(self, apps: Mapping[str, App], names: Mapping[str, str]) -> dict[str, str]:
        """Map each path that the originals can write to onto the clone's equivalent."""
        paths = {}
        for original, app in apps.items():
            for name in (original, *app.former_names):
                paths[str(self.apps / name)] = str(self.apps / names[original])
            data = Path(data_directory(str(self.apps), names[original]))
            if app.is_adopted:
                paths |= paths_in_clone(app, str(data))
            used = used_paths(self.apps, original, app) if app.is_program else ()
            for path in map(Path, {*used} - {*TOP_DIRECTORIES, *SYSTEM_DIRECTORIES}):
                is_copied = any(path.is_relative_to(self.apps.resolve() / name) for name in names)
                if not is_copied and _is_writable_data(app, path):
                    paths[str(path)] = str(data / path.name)
        return paths

    async def create_empty(self, blueprint: CloneBlueprint, progress: DeploymentProgress) -> None:
        name, app, data = blueprint.name, blueprint.settings(), self.deps.data
        if app.user is None and os.geteuid() == 0:
            app = replace(app, user=await data.make_user(name))
        app = self.machines.pinned(app)
        await data.prepare(name, app)
        engines = ",".join(login.engine for login in blueprint.logins) or logins.NONE
        parent = self.deps.store.document.app(next(iter(blueprint.names)))
        ref = blueprint.order.ref if blueprint.app.source == parent.source else None
        order = DeployOrder(ref=ref, answers={logins.DATABASE: engines})
        order = inherit_prebuilt(name, app, order, releases_of(self.deps, blueprint.original))
        target = NewAppTarget(
            self.deps,
            self.machines,
            self.configuration,
            progress,
            name=name,
            app=app,
            order=complete_order(app, order),
            free_port=False,
        )
        await Pipeline(self.deps.releases, target, progress).run()

    async def restore_as_clone(
        self, blueprint: CloneBlueprint, directory: Path, progress: DeploymentProgress
    ) -> bool:
        """Restore the original as the clone; return whether its release has to be built again.

        :param directory: for the saved app; doesn't exist yet.
        """
        original, name, saved = blueprint.original, blueprint.name, SavedAppDirectory(directory)
        progress.step(f"copying {original}")
        try:
            await self.archives.save(original, directory)
            if saved.read_info().release != blueprint.app.release:
                raise BackupInterruptedError
        except BackupInterruptedError:
            reason = f"copying {original} was interrupted by an update or a restore"
            raise ConflictError(reason, "repeat the command") from None
        record = release_record(self.deps.releases, original, saved.read_info().release)
        store = self.deps.store
        if blueprint.order.refresh:
            keep = partial(keep_env_files, saved, self.apps / name, store.document.app(name))
            withheld = await wait_shielded(self.deps.in_thread(keep))
            await store.update(partial(_with_new_variables, blueprint, withheld))
        found = await wait_shielded(self.deps.in_thread(convert_to_clone, saved, blueprint, record))
        progress.step(f"loading the data into {name}")
        await self._load(blueprint, saved, progress)
        if blueprint.order.refresh:
            await store.update(partial(_with_inherited_source, blueprint))
        if found.redacted:
            progress.note(
                "passwords are overwritten in the clone's copy of "
                f"{abbreviate_names(found.redacted)}"
            )
        if record.prebuilt and found.has_traces:
            remedy = new_artifact_remedy(name, "build one for the clone, then")
            progress.note(f"warning: the artifact contains addresses of {original}; {remedy}")
        return record.is_built and (found.has_traces or not blueprint.order.secrets)

    async def _load(
        self, blueprint: CloneBlueprint, saved: SavedAppDirectory, progress: DeploymentProgress
    ) -> None:
        name = blueprint.name
        self.check_target(blueprint.original, name, exists=blueprint.order.refresh)
        facts = self._copy_facts(blueprint)
        occasion = self.archives.occasion("the refresh")
        try:
            replaced = await self.archives.load(name, saved.path, occasion=occasion)
        except DataLossRiskError as error:
            raise ConflictError(error.message, "a refresh never touches another app") from None
        if not blueprint.order.secrets:  # they quote its env files
            facts.unlink(missing_ok=True)
        for note in replaced.notes:
            progress.note(note.removeprefix(f"{name}: "))
        for gap in replaced.gaps:
            progress.note(f"warning: not copied: {gap.text}")
        if replaced.undo:
            progress.note(f"to restore the clone's previous data: {replaced.undo}")

    def _copy_facts(self, blueprint: CloneBlueprint) -> Path:
        """Copy the original's cached source analysis to the clone; return the new file."""
        source, target = (
            Path(release_directory(str(self.apps), name, str(blueprint.app.release)) + FACTS)
            for name in (blueprint.original, blueprint.name)
        )
        with suppress(OSError):  # they are only a cache
            ReleaseFiles(self.apps).make_parents(blueprint.name)
            replace_file(target, source.read_bytes(), durable=False)
        return target

    def check_target(self, original: str, name: str, *, exists: bool) -> None:
        """Check that loading data into ``name`` would overwrite only a clone's data.

        :raises OodError: it could.
        """
        document = self.deps.store.document
        if not exists and name not in document.apps:
            return
        if document.app(name).clone_of != original:
            reason = f"the app {name} exists, and is not a clone of {original}"
            raise ConflictError(reason, "choose another name")
        if not exists:
            command = actions.refresh_clone(original, name)
            refresh = LossyRemedy("to replace its data with a new copy", command)
            raise ConflictError(f"the clone {name} already exists", refresh)
        for login in (login for login in self.databases.of(name) if login.external):
            raise ConflictError(
                f"{name} uses the database {login.database} on {login.host}, which isn't its own",
                Remedy(
                    "detach it first", f"ood database remove {quote(name)} {quote(login.engine)}"
                ),
            )


def _is_writable_data(app: App, path: Path) -> bool:
    is_data = path.is_dir() or (path.is_file() and not os.access(path, os.X_OK))
    return is_data and blocking_path(find_account(app.user, app.group), path, os.W_OK) is None


def _with_inherited_source(blueprint: CloneBlueprint, document: Document) -> Document:
    """Give a clone its original's present source and ref, unless it has its own."""
    clone = document.app(blueprint.name)
    if source_digest(clone) != clone.cloned_source:
        return document
    return with_app_values(document, blueprint.name, **blueprint.inherited_source)


def _with_new_variables(
    blueprint: CloneBlueprint, withheld: Collection[str], document: Document
) -> Document:
    """Give a clone its values for signing keys, and for the variables removed from its env files.

    :param withheld: the variables in the files that it doesn't get.
    """
    clone, keys = document.app(blueprint.name), blueprint.signing_keys
    names = blueprint.overrides.keys() & blueprint.from_files.keys()
    names -= {"PORT", *clone.env, *withheld}
    values = {**{name: blueprint.overrides[name] for name in sorted(names)}, **keys}
    return document.with_app(blueprint.name, with_own_variables(clone, values))
