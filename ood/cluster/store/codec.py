"""The document as etcd stores it, which a newer version of ood may have written.

What this version can't read is set aside, and written back unchanged. An unknown setting of an app
may be an access rule, so the app keeps its last readable state, except that it can still be
stopped, put into maintenance and deleted. Everything else follows the document.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from ood.errors import ConflictError, InvalidError, StoreError
from ood.model.document import CLOSED, App, Document, Settings, to_plain
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, check_settings, parse_document, parse_value
from ood.model.services import Service

DOCUMENT_BYTES_MAX = 1_400_000
"""Largest compressed document: etcd accepts 1.5 MiB. That is about ten thousand apps."""
UPDATE_HINT = "upgrade ood on this server, or run the command on one with a newer version"
CLOSED_IF_UNREAD = {"private": True}
"""The stored ``maintenance`` that closes an app on members that can't read its access rules."""
BASIC_RULE_KEYS = frozenset(
    ("allow", "basicAuth", "basicAuthPaths", "clientCa", "deny", "rateLimit")
)
"""Access rules with which an unreadable app goes on serving, in its last readable state."""


class _RawDocument(msgspec.Struct):
    """A document with undecoded apps."""

    schema: int = 1
    settings: dict[str, Any] = {}
    apps: dict[str, msgspec.Raw] = {}
    services: list[Any] = []


@dataclass(frozen=True)
class UnreadableSettings:
    """Settings that a newer ood has stored and this version can't read, kept as plain values.

    :ivar apps: whole apps, by name.
    :ivar settings: single settings of the service, by key.
    :ivar services: all of the balancer's services; None if they are readable.
    :ivar keys: the unreadable keys, by app; under ``""`` those that belong to no app.
    """

    apps: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    settings: Mapping[str, Any] = field(default_factory=dict)
    services: list[Any] | None = None
    keys: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def after_change(self, before: Document, new: Document) -> UnreadableSettings:
        """Return what remains unread after a change from ``before`` to ``new``.

        :raises ConflictError: the change might contradict or overwrite something unread.
        """
        if not self.keys:
            return self
        old_values, values = to_plain(before.settings), to_plain(new.settings)
        if any(old_values.get(key) != values.get(key) for key in self.settings) or (
            self.services is not None and before.services != new.services
        ):
            raise self.refusal("")
        apps = {}
        for name, plain in self.apps.items():
            was, now = before.apps.get(name), new.apps.get(name)
            if new.apps.keys() - before.apps.keys():  # its name, port or hosts may be taken
                raise self.refusal(name)
            if was == now:
                apps[name] = plain
            elif was is not None and now == msgspec.structs.replace(was, running=False):
                apps[name] = {key: value for key, value in plain.items() if key != "running"}
            elif now is not None:
                raise self.refusal(name)
        keys = {name: keys for name, keys in self.keys.items() if not name or name in apps}
        return UnreadableSettings(apps, self.settings, self.services, keys)

    def describe(self, app: str) -> str:
        """Name what is unreadable of an app or, for ``""``, of the rest."""
        return f"the setting {', '.join(self.keys[app])}" + (f" of {app}" if app else "")

    def refusal(self, app: str) -> ConflictError:
        return ConflictError(f"this server's ood can't read {self.describe(app)}", UPDATE_HINT)


ALL_READ = UnreadableSettings()


class DocumentCodec:
    """Converts the configuration document to and from the compressed JSON stored in etcd.

    Decoding an app blocks the service for 0.2 ms, so unchanged apps are reused from a cache. Their
    identity also speeds up comparisons elsewhere.
    """

    def __init__(self) -> None:
        self._known: dict[str, tuple[bytes, App]] = {}

    def cache_apps(self, document: Document) -> None:
        """Cache the apps of ``document``."""
        known, self._known = self._known, {}
        for name, app in document.apps.items():
            before = known.get(name)
            if before is None or before[1] is not app:
                before = (_encode_app(app), app)
            self._known[name] = before

    def encode(self, document: Document, unread: UnreadableSettings = ALL_READ) -> bytes:
        """Return the document as compressed JSON, with the unreadable settings put back.

        :raises StoreError: the document is too large.
        """
        self.cache_apps(document)
        apps = {name: msgspec.Raw(content) for name, (content, _) in self._known.items()}
        sections = {
            "schema": document.schema,
            "settings": {**to_plain(document.settings), **unread.settings},
            "apps": {**apps, **unread.apps},
            "services": document.services if unread.services is None else unread.services,
        }
        content = zlib.compress(msgspec.json.encode(sections))
        if len(content) > DOCUMENT_BYTES_MAX:
            raise StoreError(
                f"the configuration is too large for a cluster: {len(content)} bytes, compressed",
                "look for an app with a large env or many redirects",
            ).with_details(f"at most {DOCUMENT_BYTES_MAX}")
        return content

    def decode(
        self, content: bytes, last: Document | None = None
    ) -> tuple[Document, UnreadableSettings]:
        """Return the document, and the parts of it that are unreadable.

        :param last: the document in effect, which stands in for those parts.
        :raises StoreError: the document as a whole has a newer format.
        """
        last = last or Document()
        try:
            sections = msgspec.json.decode(zlib.decompress(content), type=_RawDocument)  # noqa: TID251 - a member's
            parse_document({"schema": sections.schema})
        except (InvalidError, msgspec.MsgspecError) as error:
            reason = error.message if isinstance(error, InvalidError) else error
            raise StoreError(
                f"the cluster's configuration can't be used here: {reason}",
                "upgrade ood on this server if the others run a newer version",
            ) from None
        apps, unread_apps, keys = self._apps(sections.apps, last)
        settings, unread_settings = _settings(sections.settings, last.settings)
        services = _services(sections.services)
        if others := (*unread_settings, *(("services",) if services is None else ())):
            keys[""] = others
        document = Document(
            settings=settings, apps=apps, services=last.services if services is None else services
        )
        unread_services = sections.services if services is None else None
        return document, UnreadableSettings(unread_apps, unread_settings, unread_services, keys)

    def _apps(
        self, encoded: Mapping[str, msgspec.Raw], last: Document
    ) -> tuple[dict[str, App], dict[str, dict[str, Any]], dict[str, tuple[str, ...]]]:
        """Return the apps in effect, the unreadable ones, and the keys that make them so."""
        known, self._known = self._known, {}
        apps, unread, keys = {}, {}, {}
        for name, raw in encoded.items():
            content = bytes(raw)
            if name in known and known[name][0] == content:
                apps[name] = known[name][1]
            else:
                plain = msgspec.json.decode(content)  # noqa: TID251 - a member's
                try:
                    (apps[name],) = parse_document({"apps": {name: _unmarked(plain)}}).apps.values()
                except InvalidError as error:
                    unread[name] = plain
                    keys[name] = tuple(
                        fault.key.removeprefix(f"apps.{name}.") for fault in error.faults
                    )
                    if name in last.apps:
                        apps[name] = _held(last.apps[name], plain)
                    continue
            self._known[name] = (content, apps[name])
        return apps, unread, keys


def _encode_app(app: App) -> bytes:
    if app.access_rule_keys <= BASIC_RULE_KEYS:
        return msgspec.json.encode(app)
    plain = {"maintenance": CLOSED_IF_UNREAD, **to_plain(app)}
    if app.running and app.maintenance_allow:
        plain["running"] = "true"  # some clients pass maintenance mode, so have _held stop the app
    return msgspec.json.encode(plain)


def _unmarked(plain: Mapping[str, Any]) -> dict[str, Any]:
    return dict(item for item in plain.items() if item != ("maintenance", CLOSED_IF_UNREAD))


def _held(last: App, plain: Mapping[str, Any]) -> App:
    """Return an app's last readable state, with those changes that only keep visitors out."""
    maintenance = last.maintenance
    if "maintenance" in plain:
        try:
            maintenance = parse_value(APP_KEYS, "maintenance", plain["maintenance"])
        except InvalidError:
            maintenance = CLOSED.maintenance
    running = last.running and plain.get("running") is True
    return msgspec.structs.replace(last, running=running, maintenance=maintenance)


def _settings(plain: Mapping[str, Any], last: Settings) -> tuple[Settings, dict[str, Any]]:
    """Return the settings, with the last value for each unreadable one, and the unreadable ones."""
    unread = {}
    for key, value in plain.items():
        try:
            parse_value(SETTINGS_KEYS, key, value)
        except InvalidError:
            unread[key] = value
    kept = {key: value for key, value in json_round_trip(last).items() if key in unread}
    readable = {key: value for key, value in plain.items() if key not in unread}
    return check_settings({**readable, **kept}), unread


def _services(plain: list[Any]) -> tuple[Service, ...] | None:
    try:
        return parse_document({"services": plain}).services
    except InvalidError:
        return None


def json_round_trip(value: msgspec.Struct) -> dict[str, Any]:
    """Return a value as another machine would receive it."""
    return msgspec.json.decode(msgspec.json.encode(value), type=dict[str, Any])  # noqa: TID251 - ood's own
