"""Separates the administrator's settings from those that ood, a recipe or a release chose."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Any

from ood.control.settings.generated_secrets import generated_variables
from ood.control.settings.provenance import OWN_WORDS, without_release
from ood.deploy.core.releases import is_from_source
from ood.deploy.releases.inherited_state import build_settings_digest
from ood.errors import mask_credentials
from ood.interfaces.data import IDatabaseEngine
from ood.model.access.additions import without_additions
from ood.model.apps.variables import is_credential
from ood.model.deployment.release import Release
from ood.model.document import BY_HAND, App, Document, Settings
from ood.model.logins import Login
from ood.model.schema import APP_KEYS, Key
from ood.model.schema.key import values_with_defaults
from ood.model.settings.key import declarations
from ood.model.settings_history import SettingsRecord, as_json
from ood.model.values.placeholders import DATABASE
from ood.recipes.shipped import catalog_name
from ood.system.users import usernames

Values = dict[str, Any]
"""Settings as JSON values, by ``KEY`` or ``KEY.ENTRY``."""


def flatten(table: Mapping[str, Key], plain: Mapping[str, Any]) -> Values:
    """Return the values that ``ood config`` can set, with a key for each entry of an object."""
    flat: Values = {}
    for key, value in as_json(plain).items():
        if key in table and not table[key].internal:
            has_entries = table[key].kind.entries
            flat |= (
                {f"{key}.{name}": value[name] for name in value} if has_entries else {key: value}
            )
    return flat


def nest(values: Values) -> dict[str, Any]:
    """Reverse :func:`flatten`."""
    nested: dict[str, Any] = {}
    for key, value in values.items():
        head, _, entry = key.partition(".")
        (nested.setdefault(head, {}) if entry else nested)[entry or head] = value
    return nested


def stored_values(settings: App | Settings) -> Values:
    origins = settings.origins if isinstance(settings, App) else {}
    return flatten(declarations(type(settings)), without_additions(as_json(settings), origins))


@cache
def defaults(kind: type[App | Settings]) -> Values:
    return flatten(declarations(kind), values_with_defaults(kind(), declarations(kind)))


@dataclass(frozen=True)
class AppState:
    """An app with its databases.

    :ivar releases: those on this server, newest first.
    :ivar written: the places in its releases that ood has seen it write to.
    """

    app: App
    logins: Mapping[str, Login] = field(default_factory=dict)
    has_standby: bool = False
    releases: Sequence[Release] = ()
    record: SettingsRecord = field(default_factory=SettingsRecord)
    written: Sequence[str] = ()

    @property
    def declared(self) -> Mapping[str, Any]:
        return self.record.declared or {}

    @property
    def current(self) -> Release | None:
        return next((release for release in self.releases if release.current), None)

    def newest_from(self, source: str) -> Release | None:
        shown = mask_credentials(source)
        return next((release for release in self.releases if release.source == shown), None)

    @property
    def is_prebuilt(self) -> bool:
        """Whether its ``source`` is an artifact."""
        release = self.newest_from(self.app.source or "")
        return bool(release and release.prebuilt)

    @property
    def runs_other_source(self) -> bool:
        """Whether an upload or a rollback has overridden its ``source``."""
        source = mask_credentials(self.app.source or "")
        return bool(source and self.current and not is_from_source(self.current.source, source))

    @property
    def needs_build(self) -> bool:
        """Whether its build settings await a release. One that was rolled back has had them."""
        if self.current is None:
            return False
        built = {each.build_settings for each in self.releases if each.name >= self.current.name}
        return build_settings_digest(without_release(self.app)) not in built

    def earlier(self, key: str) -> list[Any]:
        """Return the values that a setting has had, newest first."""
        changes = (change for change in self.record.changes if key in change.keys)
        return [change.before.values.get(key, defaults(App).get(key)) for change in changes]

    def old_lines(self, key: str) -> list[Any]:
        """Return the values that an unedited file may have for an access rule.

        Unless its line has been applied, it may be from any earlier export.
        """
        if key in self.declared:
            return [self.declared[key]]
        return [value for value in self.earlier(key) if value not in (None, [])]

    @property
    def defaults(self) -> Values:
        return defaults(App) | {"minimumReleaseAge": self.app.default_release_age}

    @cached_property
    def values(self) -> Values:
        """The settings in effect, including defaults."""
        return self.defaults | stored_values(self.app)

    @cached_property
    def from_recipe(self) -> Values:
        recipe = self.app.recipe
        return flatten(APP_KEYS, {**recipe.settings, "env": recipe.env}) if recipe else {}

    @cached_property
    def generated(self) -> set[str]:
        return {f"env.{name}" for name in generated_variables(self.app)}

    @cached_property
    def own(self) -> Values:
        """The settings that aren't from a release, a recipe or a generator; None if removed."""
        origins, usual = self.app.origins, self.defaults | self.from_recipe
        return {
            key: self.values.get(key)
            for key in (*self.values, *self.from_recipe, *origins)
            if key not in self.generated and origins.get(key, BY_HAND) == BY_HAND
            if key in origins or self.values.get(key) != usual.get(key)
        }

    @property
    def has_own_user(self) -> bool:
        return (self.app.user or "").startswith(usernames.PREFIX)

    @property
    def recipe_name(self) -> str:
        """The name of the app's recipe in the catalog; empty if it isn't from there."""
        return catalog_name(self.app)

    def stays(self, key: str) -> bool:
        """Whether a setting keeps its value if its line is deleted."""
        head, _, name = key.partition(".")
        value = self.values.get(key)
        if head == "env" and value:
            is_login = self.logins and (DATABASE.search(value) or value in OWN_WORDS)
            return bool(is_login or (self.app.recipe and is_credential(name)))
        if self.app.recipe and (APP_KEYS[head].restricts_visitors or key == "ref"):
            return True  # a password may be all that keeps strangers from administering it
        return APP_KEYS[head].stays


@dataclass(frozen=True, kw_only=True)
class ServerState:
    """The server at one moment.

    :ivar apps: without clones and previews.
    :ivar declared: the server's own settings and services in the file that was applied last.
    """

    document: Document
    apps: Mapping[str, AppState]
    engines: Mapping[str, IDatabaseEngine]
    at_next_start: list[str]
    port_is_free: Callable[[int], bool]
    runs_here: Callable[[App], bool]
    declared: Mapping[str, Any] = field(default_factory=dict)
