"""Filters the responses for callers who are limited to certain apps."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import msgspec

from ood.api.access.url_secrets import UrlFilter, with_shown_actions
from ood.api.operation import Operation, Scope
from ood.api.responses import WebRequest
from ood.api.status_changes import Plain
from ood.errors import mask_credentials
from ood.interfaces import IStore
from ood.model.http.local_proxies import LOCAL_PROXY
from ood.model.monitoring.problems import GROWN
from ood.model.plan import SETTING
from ood.model.schema import APP_KEYS
from ood.model.secrecy.settings import mask_paths, mask_setting

OTHER_APP = "(another app)"
LISTS = frozenset({"apps", "removed", "problems", "ended", "advice", "builds", "actions"})
"""Keys of a response whose entries each belong to some apps."""
VERBATIM = frozenset(
    {"line", "log", "stack", "found", "config", "value", "commit", "previewBranch"}
    | {"route", "diagnoses", "errors", "profile", "cpuprofile"}
    | {"stdout", "stderr", "files", "content"}
    | {"month", "months", "day", "csv"}
)
"""Keys with an app's own output, code, files, settings or usage."""
FIXED_WORDS = frozenset(
    {"code", "kind", "type", "state", "outcome", "via", "stream", "name", "condition"}
)
"""Keys whose word, such as ``worker``, is an app's name only by coincidence."""
READABLE = frozenset(
    {"running", "release", "ref", "onPush", "port", "confine", "previewBranches", "previewPassword"}
    | {"updateCheck", "updateSchedule", "updateChannel", "minimumReleaseAge", "deployPaths"}
)
"""Settings that developers see besides their own, and those in a project that aren't secret."""
_WORD = re.compile(r"\w(?:[\w.-]*\w)?")


def developers_may_read(key: str) -> bool:
    declared = APP_KEYS[key]
    is_open_in_project = declared.in_project and not declared.secret
    return declared.for_developers or key in READABLE or is_open_in_project


@dataclass(frozen=True, eq=False)
class RestrictedView:
    """A response filter that hides the apps and settings that a caller may not see.

    :ivar apps: the apps that the caller may access.
    """

    apps: frozenset[str]
    store: IStore
    operation: Operation
    urls: UrlFilter

    def __call__(self, value: object) -> object:
        """Return the part of a response, or of an object in a stream, that the caller may see."""
        plain = msgspec.to_builtins(value)
        if self.operation.answer == "App" and "error" not in plain:
            return dict(self._settings(plain))
        if self.operation.scope is Scope.CALLER and LISTS & plain.keys():
            plain = {key: self._own(plain[key]) if key in LISTS else plain[key] for key in plain}
            plain = {key: plain[key] for key in plain if key not in {"machines", "majority"}}
        return self._masked(self.urls(plain), "")

    def _settings(self, settings: Plain) -> Iterator[tuple[str, object]]:
        for key, value in settings.items():
            declared = APP_KEYS.get(key)
            if declared is None:
                yield key, self._masked(value, key)
            elif key == "source":
                yield key, value and mask_paths(mask_credentials(value))
            elif key == "origins":
                yield key, {name: value[name] for name in value if name.startswith("env.")}
            elif developers_may_read(key):
                yield key, value

    def _own(self, entries: Any) -> object:
        if isinstance(entries, dict):
            return {name: entry for name, entry in entries.items() if name in self.apps}
        if isinstance(entries, list | tuple):
            return [entry for entry in entries if not self.apps.isdisjoint(_apps_of(entry))]
        return entries

    def _masked(self, value: Any, key: str) -> object:
        """Mask other apps' names in ood's own messages, and blank fields that name such an app."""
        if isinstance(value, dict):
            if value.get("stream", "ood") != "ood":  # a line that the app has logged
                return value
            if "evidence" in value and not self.apps.issuperset(value.get("apps", ())):
                value = {**value, "evidence": []}  # it may quote another app's log
            if _is_hidden_plan_entry(value):
                value = {**value, "value": mask_setting(value["name"], value["value"])}
            if value.get("kind") == LOCAL_PROXY and "codes" in value:
                value = {**value, "codes": []}  # they have the domains of all apps
            masked = {
                name: item if name in VERBATIM else self._masked(item, name)
                for name, item in value.items()
            }
            return with_shown_actions(value, masked)
        if isinstance(value, list | tuple):
            kept = (item for item in value if key != "apps" or not self._is_other(item))
            return [self._masked(item, key) for item in kept]
        if key == "command" and isinstance(value, str):  # a shared problem has steps for each app
            own = (step for step in value.split(" && ") if not self._is_for_other(step))
            value = " && ".join(own)
        if isinstance(value, str) and " " in value:
            value = value.partition(GROWN)[0]
            return _WORD.sub(lambda word: OTHER_APP if self._is_other(word[0]) else word[0], value)
        return "" if key not in FIXED_WORDS and self._is_other(value) else value

    def _is_for_other(self, command: str) -> bool:
        words = command.split()
        if "tunnelDomains" in words:  # its value has other apps' domains
            return True
        return self.apps.isdisjoint(words) and any(map(self._is_other, words[2:]))

    def _is_other(self, name: object) -> bool:
        return isinstance(name, str) and name in self.store.document.apps and name not in self.apps


def _is_hidden_plan_entry(entry: Plain) -> bool:
    is_setting = entry.get("kind") == SETTING and entry.get("name") in APP_KEYS
    return is_setting and "value" in entry and not developers_may_read(entry["name"])


def _apps_of(entry: Any) -> list[str]:
    if isinstance(entry, str):
        return [entry]
    return list(entry["apps"]) if "apps" in entry else [entry.get("app", entry.get("name"))]


ResponseFilter = RestrictedView | UrlFilter


def view_of(request: WebRequest) -> ResponseFilter | None:
    """Return the response filter for a request's caller; None for an administrator."""
    view: ResponseFilter | None = getattr(request, "view", None)
    return view
