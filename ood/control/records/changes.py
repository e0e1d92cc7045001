"""Events for changes to apps, settings and balancer services.

They contain the keys, never their values: an environment variable may be a secret.
"""

from __future__ import annotations

import msgspec

from ood.events.bus import EventBus
from ood.model.document import App, Document
from ood.model.settings.key import names_by_key

STARTED = {True: "was started", False: "was stopped"}
IN_MAINTENANCE = {True: "is in maintenance", False: "is no longer in maintenance"}
UNANNOUNCED_KEYS = frozenset({"observedPorts", "rolledBack", "linkKey"})
"""Keys that ood records by itself."""


def changed_keys(before: msgspec.Struct, now: msgspec.Struct) -> tuple[str, ...]:
    """Return the names of the settings that differ between two versions of a struct."""
    if before is now:
        return ()
    names = names_by_key(type(now))
    return tuple(key for key, name in names.items() if getattr(before, name) != getattr(now, name))


def _what_happened(app: App, keys: tuple[str, ...]) -> str:
    if keys == ("running",):
        return STARTED[app.running]
    if keys == ("maintenance",):
        return IN_MAINTENANCE[app.maintenance is not None]
    return f"has changed settings: {', '.join(keys)}"


class ConfigChangePublisher:
    """A store subscriber that publishes an event for each change of the configuration.

    :param document: the current document.
    """

    def __init__(self, events: EventBus, document: Document) -> None:
        self._events = events
        self._document = document

    def __call__(self, document: Document) -> None:
        """Publish the changes since the last document."""
        before, self._document = self._document, document
        for name in sorted(before.apps.keys() | document.apps.keys()):
            old, new = before.apps.get(name), document.apps.get(name)
            if old is None or new is None:
                what = "added" if old is None else "removed"
                self._publish(f"{name} was {what}", name, what=what)
            elif (keys := changed_keys(old, new)) and {*keys} - UNANNOUNCED_KEYS:
                self._publish(f"{name} {_what_happened(new, keys)}", name, keys)
        if keys := changed_keys(before.settings, document.settings):
            self._publish(f"settings were changed: {', '.join(keys)}", "", keys)
        if before.services != document.services:
            self._publish("the balancer's services were changed", "", ("services",))

    def _publish(
        self, text: str, app: str, keys: tuple[str, ...] = (), what: str = "changed"
    ) -> None:
        self._events.publish("configured", text, app, what=what, keys=list(keys))
