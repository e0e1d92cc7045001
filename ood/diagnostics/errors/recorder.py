"""Collects the errors in apps' output, and stores their groups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ood.common.clock import to_rfc3339, wall_time
from ood.common.recordfile import RecordList
from ood.diagnostics.errors.core.groups import GROUPS_MAX, ErrorGroups, StoredGroup
from ood.diagnostics.errors.core.messages import as_logged, scrub_message
from ood.diagnostics.errors.core.stacks import (
    CAUSED_BY,
    FRAME_MARK,
    SYSTEM_ERROR_MARK,
    StackTrace,
    parse_stack_traces,
)
from ood.diagnostics.locations import LocationResolver, own_location
from ood.interfaces import IStore
from ood.model.document import App, Document
from ood.notify.core.secrets import mask

PARSED_CHARACTERS_MAX = 256 << 10
"""Output with stack traces to parse for an app between two checks: about 200 errors in 20 ms."""
PENDING_MAX = 100
"""Different errors to group for an app at one check."""


@dataclass
class _Pending:
    """Logged errors that await grouping, by release."""

    characters: int = 0
    traces: dict[str, Counter[StackTrace]] = field(default_factory=dict)


class ErrorRecorder:
    """Keeps the error groups of all apps, in a file for each.

    :param secrets: returns the strings to mask in an app's output.
    :ivar pending: the apps that have logged errors since :meth:`group_logged`.
    """

    def __init__(
        self,
        directory: Path,
        store: IStore,
        locations: LocationResolver,
        secrets: Callable[[str], set[str]],
    ) -> None:
        self._directory, self._store = directory, store
        self._locations, self._secrets = locations, secrets
        self.pending: dict[str, _Pending] = {}
        self._groups: dict[str, ErrorGroups] = {}
        self._names = set(store.document.apps)

    def is_enabled(self, name: str) -> bool:
        app = self._store.document.apps.get(name)
        return app is not None and app.diagnostics

    def converge(self, document: Document) -> None:
        """Forget deleted apps; the file of a renamed one has been moved by now."""
        for name in self._names - document.apps.keys():
            self._groups.pop(name, None)
            self.pending.pop(name, None)
            self._file(name).forget()
        self._names = set(document.apps)

    def of(self, name: str) -> ErrorGroups:
        if name not in self._groups:
            self._groups[name] = ErrorGroups(reversed(self._file(name).newest_first()))
        return self._groups[name]

    def watch_output(self, name: str, settings: App, text: str) -> None:
        """Note the stack traces in lines that a worker has written at once."""
        if not (FRAME_MARK in text or SYSTEM_ERROR_MARK in text) or not self.is_enabled(name):
            return
        pending = self.pending.setdefault(name, _Pending())
        text = text[: PARSED_CHARACTERS_MAX - pending.characters]
        pending.characters += len(text)
        traces = pending.traces.setdefault(settings.release or "", Counter())
        traces.update(parse_stack_traces(text))

    async def group_logged(self, name: str) -> None:
        for release, traces in self.pending.pop(name, _Pending()).traces.items():
            await self.add(name, release, traces.most_common(PENDING_MAX))

    async def add(
        self, name: str, release: str, traces: Sequence[tuple[StackTrace, int]], route: str = ""
    ) -> list[StoredGroup]:
        """Store errors with their counts; return their groups.

        :param route: given if they are those of one failed request, in order. Packages throw and
            catch errors of their own, so only those through the app's code count, or else the last.
        """
        stacks = await self._locations.resolve(name, release, [trace.frames for trace, _ in traces])
        if not traces or not self.is_enabled(name):
            return []
        found = list(zip(traces, map(own_location, stacks), strict=True))
        if route:
            fullest_last = sorted(found, key=lambda one: CAUSED_BY in one[0][0].message)
            own = {
                (place.file, place.line): (error, place) for error, place in fullest_last if place
            }
            found = [*own.values()] if own else fullest_last[-1:]
        groups, time, added = self.of(name), to_rfc3339(wall_time()), []
        secrets = self._secrets(name)
        for (trace, count), place in found:
            text = mask(trace.message, secrets)
            group = groups.add(
                scrub_message(text), place, release=release, time=time, count=count, route=route
            )
            group.code = mask(trace.code, secrets) or group.code
            if not (route and group.logged):
                group.latest = as_logged(text)
            added.append(group)
        self._file(name).replace(groups.records)
        return added

    def _file(self, name: str) -> RecordList[StoredGroup]:
        return RecordList(self._directory / f"{name}.json", StoredGroup, GROUPS_MAX)
