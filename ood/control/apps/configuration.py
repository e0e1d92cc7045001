"""Reads and changes global and app settings, after checking them for conflicts."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from shlex import quote
from typing import Any

import msgspec

from ood import actions
from ood.common.background import deferred
from ood.control.apps.exposure import forward_auth_findings
from ood.control.apps.guarded_store import Forced
from ood.control.apps.known_packages import privacy_note, privacy_settings
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.deploying.deployments import Deployments
from ood.control.deploying.withheld import with_withheld
from ood.control.machines import Machines
from ood.control.records.versions import schedule_findings
from ood.control.settings.checks import (
    check_checkout_changes,
    check_files,
    check_same_settings,
    check_user,
    normalize_new_app,
    with_crawler_names,
)
from ood.control.settings.directory_rules import rules_in_directory
from ood.control.settings.generated_secrets import with_rotated_secrets
from ood.control.settings.inherited_rules import with_rules_of_deleted_app
from ood.control.settings.openings import unasked_openings
from ood.control.settings.provenance import (
    editable_rules,
    with_kept_rules,
    with_user_changes,
    without_unset_variables,
)
from ood.control.settings.users import NEW, check_writable, choose_user
from ood.deploy.core.releases import without_version
from ood.detect.facts import Facts
from ood.errors import ConflictError, OodError, Remedy
from ood.events.consent import require_consent
from ood.model.access.auth_servers import auth_server_findings
from ood.model.access.changes import opened_access_warnings, opened_path_warnings
from ood.model.access.other_sites import check_other_sites
from ood.model.apps.requirements import EXTENSIONS_KEY, PACKAGES_KEY
from ood.model.apps.types import PROXY, STATIC
from ood.model.conflicts import check_change, check_listeners
from ood.model.data.engines import POSTGRES
from ood.model.deployment.clones import check_isolated, new_password
from ood.model.deployment.previews import preview_original
from ood.model.document import App, Document, free_port, to_plain
from ood.model.http.private_files import Withheld
from ood.model.schema import (
    APP_KEYS,
    AT_START,
    SETTINGS_KEYS,
    changed_app,
    changed_settings,
    check_app,
    check_settable,
)
from ood.model.schema.changes import with_entries_nested
from ood.model.schema.conditions import OVERWRITE, REPLACE, check_unchanged, split_conditions
from ood.model.schema.key import values_with_defaults
from ood.model.schema.needs import FILE_KEYS, NODE_KEYS, OWNER_KEYS
from ood.model.schema.path_patterns import check_new_access_rules
from ood.model.schema.redirect_hosts import check_new_redirects
from ood.model.schema.rule_edits import with_whole_rules
from ood.model.schema.settings import effective_settings
from ood.model.settings.dns_options import DNS_KEYS
from ood.model.settings_history import head_of
from ood.net import interfaces
from ood.net.listen import port_is_free
from ood.system.packages import install_packages
from ood.system.requirements import create_extensions

_DIRECTORY_KEYS = frozenset({"type", "cwd", "root"})


class ConfigCommands:
    """Shows and changes settings (``ood config``), and adds apps that have no source."""

    def __init__(self, deps: Dependencies, machines: Machines, deployments: Deployments) -> None:
        self._deps = deps
        self._store, self._overrides = deps.store, deps.overrides
        self._machines = machines
        self._locks, self._access_rules = deployments.locks, deployments.access_rules

    def show(self, name: str | None) -> dict[str, Any]:
        """Return an app's settings with defaults; the global ones if ``name`` is None."""
        return self._shown(self._store.document, name)

    def _shown(self, document: Document, name: str | None) -> dict[str, Any]:
        if name is None:
            shown = effective_settings(document.settings, root=os.geteuid() == 0)
            return {**shown, **self._overrides}
        return values_with_defaults(document.app(name), APP_KEYS)

    @deferred
    async def add(self, name: str, values: Mapping[str, Any]) -> dict[str, Any]:
        """Add an app; return its settings, and whether it is new."""
        values = with_entries_nested(values)
        check_settable(values)
        existing = self._store.document.apps.get(name)
        if existing is not None:
            wanted = {key: value for key, value in values.items() if (key, value) != ("user", NEW)}
            check_same_settings(name, existing, wanted)
            return {**self.show(name), "changed": False}

        def planned(document: Document) -> App:
            app = check_app(name, {"port": self.free_port(document), **values})
            check_new_access_rules(App(), values)
            check_new_redirects(name, App(), app)
            return normalize_new_app(app)

        user = await choose_user(self._deps.data, name, planned(self._store.document))
        former = self._deps.snapshots.former_settings(name)

        def with_rules(document: Document) -> tuple[App, list[str]]:
            app, notes = self._with_former_rules(document, name, planned(document), values)
            return with_kept_rules(name, app, rules_in_directory(name, app)), notes

        def change(document: Document) -> Document:
            if name in document.apps:
                raise ConflictError(
                    f"the app {name} already exists",
                    Remedy("change it with", actions.configure(name, {"KEY": "VALUE"})),
                )
            app = with_rotated_secrets(
                msgspec.structs.replace(with_rules(document)[0], user=user), former
            )
            check_user(app)
            check_files(app)
            if app.type != PROXY:
                app = self._machines.pinned(app)  # other machines don't have its files
            return self.checked(document.with_app(name, app))

        app, notes = change(self._store.document).apps[name], with_rules(self._store.document)[1]
        await self._provide(name, app, values)
        node = await self._machines.choose_node(name, app)
        facts = await self._deps.analyzer.of(name, app) if app.is_program else Facts()
        if values.get("user") is None:
            check_writable(name, app, facts.runtime)
        if closed := privacy_settings(app, facts.runtime, values):
            notes.append(privacy_note(name))
        await self._store.update(
            lambda document: with_app_values(change(document), name, node_choice=node, **closed)
        )
        shown, added = self.show(name), self._store.document.app(name)
        warnings = [*notes, *opened_path_warnings(name, App(), added)]
        if former is not None and former.is_program and former.release and added.is_program:
            warnings.append(
                f"the persistent files of the deleted app {name} are not in {added.cwd}, because "
                f"it was deployed from a source. To use them, run ood delete {quote(name)}, then "
                "repeat ood init with the source instead of --cwd"
            )
        return _with_warnings({**shown, "changed": True}, warnings)

    @deferred
    async def change(self, name: str | None, changes: Mapping[str, Any]) -> dict[str, Any]:
        """Change an app's or the global settings; return them all, and whether any changed."""
        overwrite, replaces = changes.get(OVERWRITE, False), changes.get(REPLACE, False)
        changes, conditions = split_conditions(changes)
        check_settable(changes)
        cluster = self._machines.cluster
        if name is None or cluster is None or "machines" not in changes:
            return await self._change(name, changes, conditions, replaces=replaces)
        async with self._locks.locked(name):  # a migration or a restore must not be left
            before = self._store.document.app(name)
            after = changed_app(name, before, changes if replaces else _completed(before, changes))
            cluster.relocation.check_names(before.machines, after.machines)
            warnings = await cluster.relocation.check(name, before, after, overwrite=overwrite)
            result = await self._change(name, changes, conditions, replaces=replaces)
            try:
                await self._machines.settled(name, again=True)
            except OodError as error:
                error.message = f"the settings are saved, but {error.message}"
                raise
        return _with_warnings(result, [*result.get("warnings", ()), *warnings])

    async def publish(self, name: str, *, force: bool) -> None:
        """Unset ``private``; with ``force``, even if the app isn't known to be safe."""

        def change(document: Document) -> Document:
            return self.checked(self._with_changes(document, name, {"private": None}))

        await self._store.update(Forced(change) if force else change)

    async def _change(
        self,
        name: str | None,
        changes: Mapping[str, Any],
        conditions: Mapping[str, Any],
        *,
        replaces: bool,
    ) -> dict[str, Any]:
        warnings: list[str] = []
        if name is not None:
            present = self._store.document.app(name)
            check_checkout_changes(name, present, changes)
            if present.serves_http and changes.get("port", "") is None:
                changes = {**changes, "port": self.free_port(self._store.document)}
            if (
                "ref" in changes
                and (source := present.source)
                and source != without_version(source)
            ):
                changes = {"source": without_version(source), **changes}
            if changes.get("type") == PROXY:
                changes = {"user": None, "confine": None, **changes}  # ood may have chosen them
            app = changed_app(name, present, changes if replaces else _completed(present, changes))
            if not present.serves_http:
                warnings += self._with_former_rules(self._store.document, name, app, changes)[1]
            first_user = app.is_program and not present.is_program and app.user is None
            if "user" in changes or first_user:
                changes = {**changes, "user": await choose_user(self._deps.data, name, app)}

        def change(document: Document) -> Document:
            if conditions:
                table = SETTINGS_KEYS if name is None else APP_KEYS
                check_unchanged(table, self._shown(document, name), conditions)
            if name is None:
                settings = changed_settings(document.settings, changes)
                return self.checked(msgspec.structs.replace(document, settings=settings))
            whole = changes if replaces else _completed(document.app(name), changes)
            changed = self.checked(self._with_changes(document, name, whole))
            require_consent(unasked_openings(document, changed, name, whole, replaces=replaces))
            return changed if withheld is None else with_withheld(changed, name, withheld)

        withheld: Withheld | None = None
        if name is not None and _DIRECTORY_KEYS & set(changes):
            withheld = await self._withheld(name, change(self._store.document).apps[name])
        if name is not None and {PACKAGES_KEY, EXTENSIONS_KEY} & set(changes):
            warnings += await self._provide(name, change(self._store.document).apps[name], changes)
        if name is None and DNS_KEYS & set(map(head_of, changes)):
            warnings = await self._deps.certificates.check_dns_provider(
                change(self._store.document).settings
            )
        before = self._store.document
        if name is None or not NODE_KEYS & set(changes):
            after = await self._store.update(change)
        else:
            node = await self._machines.choose_node(name, change(before).apps[name])
            after = await self._store.update(
                lambda document: with_app_values(change(document), name, node_choice=node)
            )
        if name is not None and OWNER_KEYS & set(changes):
            with suppress(OodError):  # the settings are saved; the app's status shows the rest
                await self._machines.settled(name, again=True)
        if name is not None and "updateSchedule" in changes:
            warnings += map(
                str,
                schedule_findings(name, after.app(name), self._deps.records.versions.status(name)),
            )
        if name is not None and {"forwardAuth", "routes"} & set(map(head_of, changes)):
            found = (
                *auth_server_findings(after, name),
                *await forward_auth_findings(self._deps, name),
            )
            warnings += (f"{name}: {finding}" for finding in found)
        warnings += _port_warnings(name, before, after)
        warnings += opened_access_warnings(before, after)
        return _with_warnings({**self.show(name), "changed": after != before}, warnings)

    async def _withheld(self, name: str, app: App) -> Withheld | None:
        """Read the other directory that a running static site is about to serve."""
        before = self._store.document.app(name)
        is_other = (app.type, app.cwd, app.root) != (before.type, before.cwd, before.root)
        if is_other and app.type == STATIC and app.running and self._machines.runs_here(app):
            return await self._deps.releases.withheld(name, app)
        return None

    async def _provide(self, name: str, app: App, keys: Collection[str]) -> list[str]:
        """Install the packages and extensions that are about to be saved; return warnings."""
        databases = self._deps.databases
        if PACKAGES_KEY in keys:
            await install_packages(app.system_packages)
        if EXTENSIONS_KEY not in keys or not app.postgres_extensions:
            return []
        if any(login.engine == POSTGRES for login in databases.of(name)):
            await create_extensions(databases, name, app.postgres_extensions)
            return []
        if POSTGRES in databases.engines(name):
            reason = f"the database of {name} is on another server"
            return [f"{reason}; to create its extensions: ood deploy {quote(name)}"]
        command = actions.add_database(name, "postgres")
        return [f"{name} gets its extensions once it has a PostgreSQL database: {command}"]

    def _with_changes(self, document: Document, name: str, changes: Mapping[str, Any]) -> Document:
        before = document.app(name)
        if not before.port and changes.get("type", before.type) != before.type:
            before = msgspec.structs.replace(before, port=self.free_port(document))
        app = with_user_changes(changed_app(name, before, changes), changes)
        if not before.serves_http:
            app, _ = self._with_former_rules(document, name, app, changes)
        check_new_access_rules(before, changes)
        check_new_redirects(name, before, app)
        check_other_sites(document, name, app)
        if app.origins or before.origins:  # keys that are reset get the release's values
            app = self._access_rules.with_release_settings(document, name, app)
            app = without_unset_variables(before, app, changes)
        if "blockCrawlers" in changes:
            app = with_crawler_names(app, before.block_crawlers)
        if OWNER_KEYS & set(changes):
            check_user(app)
        if FILE_KEYS & set(changes):
            check_files(self._deps.releases.placed(name, app))
        document = document.with_app(name, app)
        if app.preview_branches and any(key.startswith("preview") for key in changes):
            return self._ready_for_previews(document, name)
        return document

    def _with_former_rules(
        self, document: Document, name: str, app: App, given: Collection[str]
    ) -> tuple[App, list[str]]:
        former = self._deps.snapshots.former_web_app
        return with_rules_of_deleted_app(document, name, app, {*map(head_of, given)}, former)

    def _ready_for_previews(self, document: Document, name: str) -> Document:
        """Check that an app can have previews, and generate their password if needed.

        :raises OodError: every push would fail.
        """
        app = document.app(name)
        preview_original(document, name)
        if not app.preview_unisolated:
            check_isolated(self._deps.security.sandboxer.isolation_fault())
        return with_app_values(
            document, name, preview_password=app.preview_password or new_password()
        )

    @deferred
    async def reload(self) -> dict[str, Any]:
        """Apply edits of the document's file; return the changes."""
        before = self._store.document

        def check(document: Document) -> Document:
            for overrides in (self._overrides, {}):
                settings = _overridden(document, overrides).settings
                check_listeners(settings, root=os.geteuid() == 0)
            for name, app in document.apps.items():
                check_new_access_rules(before.apps.get(name, App()), to_plain(app))
            return document

        after = await self._store.update(check)
        plain = [to_plain(document.settings) for document in (before, after)]
        later = [key for key in sorted(AT_START) if plain[0].get(key) != plain[1].get(key)]
        result = {"changed": after != before, "atNextStart": later}
        warnings = opened_access_warnings(before, after)
        if any(plain[0].get(key) != plain[1].get(key) for key in DNS_KEYS):
            try:
                warnings += await self._deps.certificates.check_dns_provider(after.settings)
            except OodError as error:  # the file is in effect already
                warnings.append(str(error))
        return _with_warnings(result, warnings)

    def free_port(self, document: Document) -> int:
        return free_port(document, port_is_free)

    def checked(self, document: Document) -> Document:
        """Return ``document`` after checking it for conflicts, with and without the options."""
        if self._machines.cluster is not None:
            for name in document.apps.keys() - self._store.document.apps.keys():
                self._machines.cluster.check_purged(name)
                self._machines.cluster.relocation.check_names((), document.apps[name].machines)
        for overrides in (self._overrides, {}):
            before, after = (
                _overridden(one, overrides) for one in (self._store.document, document)
            )
            check_change(
                before,
                after,
                root=os.geteuid() == 0,
                machine=frozenset(interfaces.machine_addresses()),
            )
        return document


def _completed(app: App, changes: Mapping[str, Any]) -> dict[str, Any]:
    return with_whole_rules(editable_rules(app), changes)


def _port_warnings(name: str | None, before: Document, after: Document) -> Iterator[str]:
    if name is None:
        return
    app = after.app(name)
    if app.serves_http and app.env_port not in (before.app(name).env_port, app.port):
        yield (
            f"PORT opens no port for visitors: they still reach {name} at its domains. If the "
            "app listens on that port, ood passes their requests on to it."
        )


def _with_warnings(result: dict[str, Any], warnings: list[str]) -> dict[str, Any]:
    return {**result, "warnings": warnings} if warnings else result


def _overridden(document: Document, overrides: Mapping[str, int]) -> Document:
    """Return the document with the ports from the service's options."""
    settings = changed_settings(document.settings, overrides)
    return msgspec.structs.replace(document, settings=settings)
