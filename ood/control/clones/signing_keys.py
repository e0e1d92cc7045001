"""Gives clones their own signing keys, so that an original accepts none of their tokens."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from ood.detect.variables.facts import KeyUse, SigningKey
from ood.model.apps.variables import is_build_time_variable
from ood.model.document import App
from ood.model.secret_values import new_secret_value
from ood.recipes.shipped import recipe_of

_KEY_PAIR = re.compile(r"BEGIN |\ALS0tLS1|\A\{|\.(?:pem|key)\Z")
"""A key in PEM, also in Base64, as a JWK or in a file. No random text can take its place."""
_PROTECTS_DATA = re.compile(r"CRYPT|CIPHER|SALT|PEPPER|HASH|(?<![A-Z])ENC(?![A-Z])", re.IGNORECASE)
"""The name of a recipe's secret on which stored data depends."""


def recipe_keys(app: App) -> Iterator[SigningKey]:
    """Yield the secrets of an app's recipe, whose uses no source analysis finds in a package."""
    known = recipe_of(app)
    names = (*(app.recipe.secrets if app.recipe else ()), *(known.secrets if known else ()))
    scripts = known.detected.files.values() if known and known.detected else ()
    for name in dict.fromkeys(names):
        # Such a start script keeps the key in a file, which is cloned, unless the variable is set.
        is_in_file = any(f"env.{name} ??=" in script for script in scripts)
        yield SigningKey(
            name=name,
            evidence="its recipe",
            alternatives=(),
            use=KeyUse.DATA if _PROTECTS_DATA.search(name) else KeyUse.OWN,
            default=f"the file with {name}" if is_in_file else "",
            public={},
            is_fixed=False,
            is_replaceable=True,
        )


@dataclass(frozen=True, kw_only=True)
class AppKeys:
    """The signing keys of an app that is cloned.

    :ivar env: its variables, with those in its env files.
    :ivar of_clone: the same for its clone, if that is being refreshed.
    """

    keys: Sequence[SigningKey]
    env: Mapping[str, str] = field(repr=False)
    of_clone: Mapping[str, str] = field(default_factory=dict, repr=False)

    def uses(self) -> Iterator[tuple[SigningKey, str, str]]:
        """Yield each key with the variable that supplies it, and its value."""
        for key in self.keys:
            name = next(filter(self.env.get, key.names), key.name)
            if value := self.env.get(name) or key.default:
                yield key, name, value

    def must_stay(self, key: SigningKey, value: str) -> bool:
        """Whether another value would make data unreadable, break the app, or have no effect."""
        is_settable = bool(key.value_in(self.env)) or key.is_replaceable
        is_built_in = bool(key.hard_coded) or is_build_time_variable(key.name)
        is_pair = _KEY_PAIR.search(value) is not None
        return key.use is KeyUse.DATA or is_built_in or is_pair or not is_settable


def keys_for_clones(apps: Mapping[str, AppKeys]) -> dict[str, dict[str, str]]:
    """Return the variables with the clones' signing keys, by original.

    Components that have a key in common get a common new one. A clone keeps a key of its own.
    """
    uses = [(app, *use) for app in apps.values() for use in app.uses()]
    replaced = {value for _, key, _, value in uses if not key.is_foreign}
    replaced -= {value for app, key, _, value in uses if app.must_stay(key, value)}
    names = {name for _, _, name, value in uses if value in replaced}
    held = [
        (original, name, value)
        for original, app in apps.items()
        for name, value in ({name: value for _, name, value in app.uses()} | {**app.env}).items()
        if name in names and value in replaced
    ]
    own = {
        (original, name): present
        for original, name, value in held
        if (present := apps[original].of_clone.get(name, value)) not in {value, ""}
    }
    new = {value: new_secret_value(name) for _, name, value in held}
    new |= {value: own[original, name] for original, name, value in held if (original, name) in own}
    variables: dict[str, dict[str, str]] = {original: {} for original in apps}
    for original, name, value in held:
        variables[original][name] = own.get((original, name), new[value])
    return variables
