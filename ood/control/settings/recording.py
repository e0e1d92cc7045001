"""Records every change of settings, whichever command makes it."""

from __future__ import annotations

from collections.abc import Callable
from secrets import token_hex
from typing import Any

import msgspec
from msgspec.structs import replace
from zope.interface import implementer

from ood.common.background import deferred
from ood.common.clock import to_rfc3339, wall_time
from ood.events.action_log import ITSELF, Cause, current_cause
from ood.interfaces import IStore
from ood.model.deployment.forges import with_token_servers
from ood.model.document import Document
from ood.model.monitoring.actions import COMMAND, Actor
from ood.model.server_file import RELEASE, RUNNING, SERVICES
from ood.model.settings_history import (
    ID_BYTES,
    ApplyEffects,
    RecordedChange,
    SettingsRecord,
    SettingValues,
    as_json,
)
from ood.store.settings_records import SERVER, SettingsRecords

CHANGES_KEPT = 50
"""Changes to keep for each app and for the server: months of manual work."""
HISTORY_BYTES_MAX = 128 << 10
"""Size of one history, which stays in memory and is one value in a cluster's store."""
EDIT = Cause(Actor(COMMAND), "Edit config.json")
APPLYING = "Apply a server file"


@implementer(IStore)
class RecordingStore:
    """Wraps the store, and adds what this server commits to the history of settings.

    :param machine: this server's name in its cluster; empty without one.
    :param last: the document when ood last ran; the file may have been edited since.
    """

    def __init__(
        self, store: IStore, records: SettingsRecords, machine: str, last: Document | None
    ) -> None:
        self._store, self._records, self._machine = store, records, machine
        self._apps = records.names() - {SERVER}
        self._follow(store.document)
        store.subscribe(self._follow)
        self._record(last or store.document, store.document, EDIT)

    @property
    def document(self) -> Document:
        return self._store.document

    @property
    def unsaved(self) -> bool:
        return self._store.unsaved

    def subscribe(self, callback: Callable[[Document], None]) -> Callable[[], None]:
        return self._store.subscribe(callback)

    @deferred
    async def update(
        self, change: Callable[[Document], Document], *, must_last: bool = True
    ) -> Document:
        cause = current_cause() or Cause(ITSELF, "")
        attempts: list[tuple[Document, Document]] = []

        def observed(document: Document) -> Document:
            attempts.append((self.document, document))
            return with_token_servers(self.document, change(document))

        after = await self._store.update(observed, must_last=must_last)
        self._record(*attempts[0], EDIT)  # later attempts also have other members' changes
        before = attempts[-1][1]
        self._record(before, after, cause)
        for name in after.apps.keys() - before.apps.keys():
            if before.apps.keys().isdisjoint(after.apps[name].former_names):
                self._replace(name, SettingsRecord(salt=token_hex()))
                if cause.apply:
                    self._record_creation(name, after, cause)
        return after

    def _record_creation(self, name: str, after: Document, cause: Cause) -> None:
        """Let an undo stop a new app and free its domains, and a repeated apply start it."""
        app = after.apps[name]
        if not app.part_of:
            self._records.update(name, lambda record: replace(record, declared={RUNNING: False}))
        self._add(name, after.with_app(name, replace(app, running=False, domains=())), after, cause)

    def _follow(self, document: Document) -> None:
        """Move the records of renamed apps, and remove those of deleted ones."""
        gone, self._apps = self._apps - document.apps.keys(), set(document.apps)
        for name in gone:
            if renamed := document.former_names().get(name):
                self._replace(renamed, self._records.of(name))
            self._replace(name, SettingsRecord())

    def _replace(self, name: str, record: SettingsRecord) -> None:
        self._records.update(name, lambda _: record)

    def _record(self, before: Document, after: Document, cause: Cause) -> None:
        self._add(SERVER, before, after, cause)
        for name in before.apps.keys() & after.apps.keys() & self._apps:
            old, new = before.apps[name], after.apps[name]
            if old.cloned_secrets and not new.cloned_secrets:  # no undo may bring them back
                self._replace(name, SettingsRecord(salt=token_hex()))
            elif old is not new or cause.apply:
                self._add(name, before, after, cause)

    def _add(self, name: str, earlier: Document, later: Document, cause: Cause) -> None:
        old, new = (each.apps.get(name) or each.settings for each in (earlier, later))
        effects = _effects(name, earlier, later) if cause.apply else None
        has_effects = bool(effects and effects.after)
        if (old is new or old == new) and not has_effects:
            return
        before, after = SettingValues.of(old), SettingValues.of(new)
        keys = after.changed_since(before)
        if cause is EDIT:  # the document of the last run may lack changes that were recorded
            changes = reversed(self._records.of(name).changes)
            known = {key: change.after.values.get(key) for change in changes for key in change.keys}
            keys = [key for key in keys if (key, after.values.get(key)) not in known.items()]
        if keys or has_effects:
            change = RecordedChange(
                id=cause.apply or token_hex(ID_BYTES),
                before=before.only(keys),
                after=after.only(keys),
                time=to_rfc3339(wall_time()),
                by=cause.by,
                action=APPLYING if cause.apply else cause.text,
                machine=self._machine,
                apply=effects,
            )
            self._records.update(name, lambda record: _with_change(record, change))


def _effects(name: str, earlier: Document, later: Document) -> ApplyEffects:
    def state(document: Document) -> dict[str, Any]:
        if name == SERVER:
            return {SERVICES: as_json(document.services)}
        return {RUNNING: document.apps[name].running, RELEASE: document.apps[name].release}

    old, new = state(earlier), state(later)
    keys = [key for key in new if old[key] != new[key]]
    return ApplyEffects({key: old[key] for key in keys}, {key: new[key] for key in keys})


def _with_earlier_steps(record: SettingsRecord, step: RecordedChange) -> RecordedChange:
    """Join a step of an apply with those before it."""
    if step.apply is None:
        return step
    first = next((change for change in record.changes if change.id == step.id), None)
    if first is None or first.apply is None:
        return replace(step, apply=replace(step.apply, declared=record.declared))
    return replace(
        step,
        before=step.before.overlaid(first.before, first.keys),
        after=first.after.overlaid(step.after, step.keys),
        apply=replace(
            first.apply,
            before={**step.apply.before, **first.apply.before},
            after={**first.apply.after, **step.apply.after},
        ),
    )


def _with_change(record: SettingsRecord, change: RecordedChange) -> SettingsRecord:
    change = _with_earlier_steps(record, change)
    changes = [change, *(old for old in record.changes if old.id != change.id)][:CHANGES_KEPT]
    while len(changes) > 1 and len(msgspec.json.encode(changes)) > HISTORY_BYTES_MAX:
        changes.pop()
    return replace(record, changes=tuple(changes))
