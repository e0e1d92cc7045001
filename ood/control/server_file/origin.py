"""Decides whether a file asks for other code. An unchanged file and archive never do."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from functools import cached_property
from shlex import join
from typing import Any

from msgspec.structs import replace

from ood.common import userfiles
from ood.control.server_file.state import AppState, Values
from ood.deploy.core.releases import build_start_ns
from ood.deploy.releases.tarball import archive_hash
from ood.errors import mask_credentials
from ood.model.server_file import ORIGIN, REF, SOURCE
from ood.model.settings_history import SettingsRecord

ARCHIVE, EXPORTED = "archive", "exported"
EXPORTS_MAX = 20
"""Exported sources and refs to remember between two applies; older files are rarely applied."""
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_COMMIT_DIGITS_MIN = 4
"""Length of the shortest abbreviation that git accepts."""


def location(source: str | None) -> str | None:
    """Return a source without its login, which has no influence on the code."""
    return source and re.sub(r"(?<=://)[^/]*@", "", source, count=1)


def _is_commit(state: AppState, ref: str | None) -> bool:
    text = (ref or "").lower()
    if len(text) < _COMMIT_DIGITS_MIN:
        return False
    commits = (release.commit.name for release in state.releases if release.commit)
    return bool(_COMMIT.fullmatch(text)) or any(name.startswith(text) for name in commits)


def followed_ref(state: AppState) -> str | None:
    """Return an app's ``ref``, apart from commits that were deployed without a file."""
    if not _is_commit(state, state.app.ref):
        return state.app.ref
    if state.declared.keys() & ORIGIN:
        is_same = state.declared.get(SOURCE) in (None, location(state.app.source))
        return state.declared.get(REF) if is_same else None
    # The releases of earlier commits may be gone, so that their abbreviations can't be looked up.
    refs = (ref for ref in state.earlier(REF) if not re.fullmatch("[0-9a-fA-F]{7,}", ref or ""))
    return next(refs, None)


def with_export(state: AppState, record: SettingsRecord) -> SettingsRecord:
    """Note an exported source and ref, so that they don't pass for an edit of the applied file."""
    declared, origin = record.declared or {}, [location(state.app.source), followed_ref(state)]
    known = declared.get(EXPORTED, [])
    if not declared.keys() & ORIGIN or origin in (_origin(declared), *known):
        return record
    return replace(record, declared={**declared, EXPORTED: [*known, origin][-EXPORTS_MAX:]})


def _origin(lines: Mapping[str, Any]) -> list[str | None]:
    return [location(lines.get(SOURCE)), lines.get(REF)]


class OriginPlanner:
    """Compares a file's ``source``, ``ref`` and archive with those that were applied before."""

    def __init__(self, state: AppState, wanted: Values) -> None:
        self._state, self._app = state, state.app
        self._wanted = {key: wanted[key] for key in ORIGIN if key in wanted}
        self._source = wanted.get(SOURCE, state.app.source)
        self._is_elsewhere = location(self._source) != location(state.app.source)

    def changes(self) -> Values:
        """Return the new ``source`` and ``ref``, as far as they differ from the app's."""
        is_exported = _origin(self._wanted) in self._state.declared.get(EXPORTED, ())
        is_edited = not is_exported and (self._has_new_source() or self._has_new_ref())
        if is_edited or self.has_new_archive():
            wanted = {SOURCE: self._source, REF: self._wanted.get(REF)}
        else:
            wanted = {} if self._is_elsewhere else {SOURCE: self._source}
        return {key: value for key, value in wanted.items() if value != self._state.values.get(key)}

    def fetches(self) -> bool:
        changes = self.changes()
        return (
            REF in changes or (SOURCE in changes and self._is_elsewhere) or self.has_new_archive()
        )

    def _has_new_source(self) -> bool:
        state = self._state
        known = [state.declared[SOURCE]] if SOURCE in state.declared else state.earlier(SOURCE)
        return self._is_elsewhere and location(self._source) not in map(location, known)

    def _has_new_ref(self) -> bool:
        state, ref = self._state, self._wanted.get(REF)
        if REF not in self._wanted:
            is_deleted = self._app.ref is not None and state.declared.get(REF) == self._app.ref
            stays = state.stays(REF) or self._is_pinned_by_hand()
            return is_deleted and SOURCE in self._wanted and not stays
        if state.declared.keys() & ORIGIN:
            return (REF, ref) not in state.declared.items()
        # The first file may have been exported before the latest deployments.
        if self._is_elsewhere:
            return ref not in (self._app.ref, *state.earlier(REF))
        followed = followed_ref(state)
        was_unset = followed is None and ref in state.earlier(REF) and not _is_commit(state, ref)
        return ref is None or not (ref == followed or was_unset)

    def _is_pinned_by_hand(self) -> bool:
        """Whether no file has chosen the app's commit; an earlier ood exported those from CI."""
        last = next((change for change in self._state.record.changes if REF in change.keys), None)
        return last is not None and not last.apply and _is_commit(self._state, self._app.ref)

    @cached_property
    def _archive(self) -> str:
        return archive_hash(self._wanted.get(SOURCE) or "")

    def has_new_archive(self) -> bool:
        """Whether the archive differs from the one last deployed, even if that was rolled back."""
        if not (self._source and self._archive):
            return False
        changed_ns = userfiles.status(self._source).st_mtime_ns
        if self._is_elsewhere and self._has_left_source_since(changed_ns):
            return False  # the release with its hash may have expired
        release = self._state.newest_from(self._source)
        if known := (release and release.archive_hash) or self._state.declared.get(ARCHIVE):
            return bool(known != self._archive)
        # An earlier ood kept no hash.
        return release is not None and changed_ns > build_start_ns(release.name)

    def _has_left_source_since(self, time_ns: int) -> bool:
        return any(
            datetime.fromisoformat(change.time.replace("Z", "+00:00")).timestamp() * 1e9 > time_ns
            for change in self._state.record.changes
            if change.before.values.get(SOURCE) == self._source
        )

    def declaration(self) -> Values:
        """Return what the next apply compares with. An omitted source stays."""
        if SOURCE in self._wanted:
            return self._wanted | {SOURCE: location(self._source), ARCHIVE: self._archive}
        declared = self._state.declared
        return {key: declared[key] for key in (*ORIGIN, ARCHIVE) if key in declared} | self._wanted

    def note(self, name: str) -> str:
        """Tell how to deploy the file's version, if the app keeps another one."""
        ref = self._wanted.get(REF)
        is_other = self._is_elsewhere or self._state.runs_other_source
        if self.fetches() or not (self._source and self._wanted):
            return ""
        if not is_other and ref in (None, self._app.ref):
            return ""
        source = self._source if self._source == mask_credentials(self._source) else "SOURCE"
        release = self._state.newest_from(self._source)
        words = ["ood", "deploy", name, *[source] * is_other, *(("--ref", ref) if ref else ())]
        words += ["--prebuilt"] if release and release.prebuilt else []
        return f"{name} keeps the version that it runs; to deploy the file's: {join(words)}"
