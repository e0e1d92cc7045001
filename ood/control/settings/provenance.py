"""Distinguishes an app's user-defined settings from those supplied by its release.

A release supplies detected values and those in the app's own file. Only these disappear with the
release; everything else was set by a user and takes precedence.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from shlex import join, quote
from typing import Any

import msgspec

from ood.common.paths import UPLOADS_DIRECTORY
from ood.control.settings.generated_secrets import with_lasting_keys
from ood.deploy.core.releases import without_version
from ood.errors import Fault, InvalidError
from ood.model.access.additions import (
    added_to,
    adds_up,
    unset_keys,
    with_additions,
    without_additions,
)
from ood.model.access.changes import admits_more
from ood.model.access.closed_paths import closed_entries, paths_left_open
from ood.model.access.tightening import LOOSENING_KEYS, tighten_value
from ood.model.apps.variables import QUANTITY, is_plain_value
from ood.model.data.engines import DIALECTS
from ood.model.deployment.release import DeployOrder, Release
from ood.model.document import BY_HAND, FOUND, HIDING_KEYS, KEPT, App, Document, to_plain
from ood.model.logins import DATABASE
from ood.model.project_config import CLIENT_CA
from ood.model.schema import APP_KEYS, check_app, parse_value
from ood.model.schema.apptypes import STATIC_KEYS
from ood.model.schema.key import stored_key
from ood.model.schema.path_patterns import weak_rule_warnings
from ood.model.settings.cloning import clone_takes_from_release
from ood.model.values import placeholders
from ood.recipes.revisions import with_recipe

PERSISTENT_KEY = "shared"
"""Paths that releases share; the app's own files are added to them."""
SCRIPT = "script"
"""The answer that selects the start script; with a source it is detected again in each release."""
ACCESS_KEYS = frozenset(HIDING_KEYS) - {CLIENT_CA}
"""The keys whose access rules apply as soon as, and as long as, a release may answer."""
_UPLOAD = re.compile(rf"/{UPLOADS_DIRECTORY}/[0-9a-f]+/[^/]+\Z")
OWN_WORDS = {"x-forwarded-proto"}.union(*(words.values() for words in DIALECTS.values()))
"""Values that describe ood's proxy and databases."""
_OWN_DIRECTORY = Release(name="", time="", source="")
"""Supplies no settings."""


class LooseningKey(str):
    """The name of a release's setting that was overruled because it would weaken access rules."""

    __slots__ = ()


def is_upload(source: str | None) -> bool:
    return bool(_UPLOAD.search(source or ""))


def with_persistent_paths(app: App, paths: Iterable[str]) -> App:
    """Return ``app`` with more persistent paths, which stay when its release changes."""
    origins = {key: origin for key, origin in app.origins.items() if key != PERSISTENT_KEY}
    return msgspec.structs.replace(app, shared=(*app.shared, *paths), origins=origins)


def without_release(app: App) -> App:
    """Return ``app`` with only the user's settings, not those that its release supplied."""
    if not app.origins:
        return app
    plain = _without(to_plain(app), app.origins)
    return _checked("", plain, {key: BY_HAND for key in app.origins if _is_kept(app, key)})


def _is_kept(app: App, key: str) -> bool:
    return app.origins[key] == BY_HAND


def with_release(
    name: str, app: App, release: Release, kept_rules: Mapping[str, Any] | None = None
) -> tuple[App, tuple[str, ...]]:
    """Return ``app`` with a release's settings merged in, and the names of the overruled ones.

    :param kept_rules: the access rules that stay from a later release; by default the same as now.
    :raises InvalidError: the values conflict.
    """
    base = without_release(app)
    plain, origins = to_plain(base), dict(base.origins)
    # A release of a deleted app in its own directory has detected no script: that app had one.
    own_script = {SCRIPT: release.script} if release.script and base.script is None else {}
    found = {**own_script, **release.found}
    supplied = {
        stored_key(APP_KEYS, plain, key): (value, origin)
        for values, origin in ((found, FOUND), (release.config, release.config_file))
        for key, value in _entries(values, origin)
        if not base.clone_of or clone_takes_from_release(key)
        if not base.is_removed(key)
    }
    kept_rules = _kept_rules(app) if kept_rules is None else kept_rules
    supplied |= {key: (value, KEPT) for key, value in kept_rules.items()}
    overruled: list[str] = []
    app_paths = plain.get(PERSISTENT_KEY, [])
    if (
        app_paths and PERSISTENT_KEY in supplied
    ):  # the app's data is in both, and neither may be lost
        value, _ = supplied.pop(PERSISTENT_KEY)
        plain[PERSISTENT_KEY] = list(dict.fromkeys((*app_paths, *value)))
    users = [origin for key, (_, origin) in supplied.items() if key.startswith("basicAuth.")]
    if base.basic_auth_paths and users:  # without paths, they are for the whole app
        supplied.setdefault("basicAuthPaths", (["/"], users[0]))
    for key, (value, origin) in supplied.items():
        if adds_up(key) and (own := _get(plain, key)):
            wanted = unset_keys(own, value) if isinstance(value, Mapping) else value
            kept = tighten_value(base, key, wanted) if isinstance(value, Mapping) else value
            total, parts = with_additions(key, own, kept or {})
            _set(plain, key, total)
            origins |= dict.fromkeys(parts, origin)
            if kept != wanted:
                overruled.append(LooseningKey(key))
            elif any(own[field] != value[field] for field in {*value} - {*wanted}):
                overruled.append(key)
            continue
        if key in origins or _has(plain, key):
            if _get(plain, key) != value and not _may_be_switch(key, value, origin):
                overruled.append(key)
            continue
        kept = tighten_value(base, key, value)
        if kept != value:
            overruled.append(LooseningKey(key))
        if kept is not None:
            _set(plain, key, kept)
            origins[key] = origin
    return _checked(name, plain, origins), tuple(overruled)


def _kept_rules(app: App) -> dict[str, Any]:
    kept = (added_to(key) or key for key, origin in app.origins.items() if origin == KEPT)
    return {key: _get(to_plain(app), key) for key in kept}


def supplied_rules(app: App) -> dict[str, Any]:
    """Return the settings that restrict visitors, and that a release has supplied or added to."""
    parts = (part for part, origin in app.origins.items() if origin != BY_HAND)
    heads, plain = {part.partition(".")[0] for part in parts}, to_plain(app)
    return {key: plain[key] for key in plain if key in heads and APP_KEYS[key].restricts_visitors}


def with_kept_rules(name: str, app: App, rules: Mapping[str, Any]) -> App:
    """Give an app without a release a project's access rules, until a release declares its own.

    :raises InvalidError: they conflict with its settings.
    """
    earlier = _kept_rules(app)
    if rules.get("basicAuth"):  # a user who is no longer listed is locked out
        earlier = {key: earlier[key] for key in earlier if not key.startswith("basicAuth.")}
    kept = earlier | dict(_entries(rules, KEPT))
    return with_release(name, app, _OWN_DIRECTORY, kept)[0] if rules else app


def _rules_to_keep(name: str, app: App, target: App, release: Release) -> dict[str, Any]:
    """Return the access rules that an app takes along in a rollback or restore.

    They only add to those of ``release``: a rule that contradicts it may be the rollback's reason.
    """
    is_back, plain = release.name < (app.release or ""), to_plain(app)
    supplied = {added_to(key) or key: origin for key, origin in app.origins.items()}
    rules = {
        key: _get(plain, key)
        for key, origin in supplied.items()
        if origin == KEPT or (is_back and origin != BY_HAND)
        if APP_KEYS[_split(key)[0]].restricts_visitors and key != CLIENT_CA
    }
    earlier = with_release(name, target, release, {})[0] if rules else app
    if not admits_more(app, earlier):
        return {}
    own = to_plain(earlier)
    changed = {key: value for key, value in rules.items() if value != _get(own, key)}
    for kept in (changed, {key: rules[key] for key in rules if not _has(own, key)}):
        with suppress(InvalidError):
            if not admits_more(earlier, with_release(name, target, release, kept)[0]):
                return kept
    return {}


def as_before_switch(name: str, app: App, before: App, release: Release | None) -> App:
    """Return ``app`` on its previous release again, without the rules of the one that failed."""
    app = msgspec.structs.replace(app, release=before.release)
    return with_release(name, app, release or _OWN_DIRECTORY, _kept_rules(before))[0]


def kept_rules_notes(name: str, app: App) -> Iterator[str]:
    if keys := [key for key in _kept_rules(app) if key not in closed_entries(app.closed_paths)]:
        unset = (word for key in keys for word in ("--unset", key))
        yield (
            f"{name} keeps the access rules of {KEPT} ({', '.join(keys)}); to remove them: "
            + join(("ood", "config", "-a", name, *unset))
        )


def tighten_access_rules(document: Document) -> Document:
    """Return ``document`` without the release settings that weaken a user's access rules.

    An earlier ood accepted such settings, and a user may add access rules by editing the document's
    file.
    """
    for name, app in document.apps.items():
        supplied = (key for key, origin in app.origins.items() if origin != BY_HAND)
        keys = [key for key in supplied if _split(key)[0] in LOOSENING_KEYS]
        if keys and (tight := _tightened(app, keys)) != app:
            document = document.with_app(name, tight)
    return document


def _tightened(app: App, keys: Iterable[str]) -> App:
    plain, origins = to_plain(app), dict(app.origins)
    base = msgspec.convert(_without(dict(plain), origins), App)
    for key in filter(partial(_has, plain), keys):
        kept = tighten_value(base, key, _get(plain, key))
        if kept is None:
            _without(plain, {key: origins.pop(key)})
        else:
            _set(plain, key, kept)
    return msgspec.convert({**plain, "origins": origins}, App)


def with_access_rules_of(name: str, app: App, release: Release) -> App:
    """Return ``app`` with the passwords and address rules that another release would add.

    :raises InvalidError: they conflict with the settings of the present release.
    """
    config = {key: value for key, value in release.config.items() if key in ACCESS_KEYS}
    access_rules = msgspec.structs.replace(release, found={}, config=config)
    return (
        with_coming_access_rules(name, app, with_release(name, app, access_rules)[0])
        if config
        else app
    )


def with_coming_access_rules(name: str, app: App, coming: App) -> App:
    """Return ``app`` with the passwords and address rules that its next release adds.

    The workers of both releases answer during a switch. The additions count as the release's
    settings, so that they end with it.

    :param coming: the app's settings under the next release.
    :raises InvalidError: they conflict with the settings of the present release.
    """
    plain, wanted, origins = to_plain(app), to_plain(coming), dict(app.origins)
    for part, origin in coming.origins.items():
        key = added_to(part) or part
        old, new = _get(plain, key), _get(wanted, key)
        added = None if origin == BY_HAND or old == new else _added_access_rule(app, key, old, new)
        if added and key != part:
            total, parts = with_additions(key, old, added)
            _set(plain, key, total)
            origins |= dict.fromkeys(parts, origin)
        elif added:
            _set(plain, key, added)
            origins[key] = origin
    if coming.basic_auth and app.basic_auth_paths and not coming.basic_auth_paths:
        _without(plain, {"basicAuthPaths": origins.pop("basicAuthPaths", BY_HAND)})
    return app if plain == to_plain(app) else _checked(name, plain, origins)


def _added_access_rule(app: App, key: str, old: Any, new: Any) -> Any:
    """Return a value that admits no client whom ``app`` refuses; None to keep the old one."""
    head, _ = _split(key)
    if head == "deny" or (head == "basicAuthPaths" and old):
        return list(dict.fromkeys((*(old or ()), *new)))
    if head == "rules":
        rule = tighten_value(app, key, new) or {}
        access = {field: rule[field] for field in rule if field in ACCESS_KEYS}
        if old and "deny" in old and "deny" in access:
            access["deny"] = tuple(dict.fromkeys((*old["deny"], *access["deny"])))
        return {**(old or {}), **access}
    if head in ACCESS_KEYS and not old:
        return tighten_value(app, key, new)
    return None


def editable_rules(app: App) -> dict[str, Any]:
    """Return the stored rules by path, without what the app's release would supply again."""
    supplied = {key: origin for key, origin in app.origins.items() if origin != KEPT}
    rules: dict[str, Any] = _without(to_plain(app), supplied).get("rules", {})
    return rules


def with_user_changes(app: App, changes: Mapping[str, Any]) -> App:
    """Mark the settings in ``changes`` as set by the user, so that no release overrides them."""
    if app.release is None and not app.origins:
        return app
    plain = to_plain(app)
    changes = {stored_key(APP_KEYS, plain, key): value for key, value in changes.items()}
    named = {key for change in changes for key in app.origins if _covers(change, key)}
    if any(_split(key)[0] in STATIC_KEYS for key in changes if _has(plain, key)):
        named.add("type")  # the user's settings must be valid without the release's
    origins = {
        key: origin
        for key, origin in app.origins.items()
        if key not in named or app.is_removed(key)
    }
    for key, value in changes.items():
        if value is not None and not _has(plain, key):
            origins[key] = BY_HAND  # a default, which releases must not change
    return msgspec.structs.replace(app, origins=origins)


def without_unset_variables(before: App, app: App, changes: Mapping[str, Any]) -> App:
    """Permanently remove the auto-detected environment variables that ``changes`` unset.

    Unsetting all of ``env``, or a user's own value, restores the detected value, unless that looks
    like a feature flag.

    :param before: the app before the changes.
    :param app: the result of the changes, with the settings of its release.
    """
    removed = {}
    for name, value in app.env.items():
        key = f"env.{name}"
        if app.origins.get(key) == FOUND and changes.keys() & {key, "env"}:
            # Releases record a user's values, too, and ``ood database`` sets logins as a user.
            is_same = before.env.get(name) == value and not placeholders.DATABASE.search(value)
            was_used = is_same or before.origins.get(key) == FOUND
            if (was_used and key in changes) or _may_be_switch(key, value, FOUND):
                removed[key] = BY_HAND
    env = {name: value for name, value in app.env.items() if f"env.{name}" not in removed}
    return msgspec.structs.replace(app, env=env, origins={**app.origins, **removed})


def _may_be_switch(key: str, value: Any, origin: str) -> bool:
    """Whether a setting may be a switch from an example, which must never return unasked."""
    head, name = _split(key)
    if (head, origin) != ("env", FOUND) or value in OWN_WORDS:
        return False
    return is_plain_value(name, value) and (value == "1" or not QUANTITY.fullmatch(value))


def _entries(values: Mapping[str, Any], origin: str) -> Iterator[tuple[str, Any]]:
    """Yield each value as it is stored; entries of objects are separate, as ``KEY.ENTRY``."""
    for key, value in values.items():
        try:
            plain = msgspec.to_builtins(parse_value(APP_KEYS, key, value))
        except InvalidError as error:
            faults = [_attributed(fault, {key: origin}) for fault in error.faults]
            raise InvalidError(faults) from None
        if APP_KEYS[key].kind.entries:
            yield from ((f"{key}.{entry}", inner) for entry, inner in plain.items())
        else:
            yield key, plain


def _covers(change: str, key: str) -> bool:
    is_inside = key.startswith(f"{change}.") and "." not in change
    return change in (key, added_to(key)) or is_inside


def _split(key: str) -> tuple[str, str]:
    """Return key and entry; the entry is empty if the key has none."""
    head, _, entry = key.partition(".")
    return (
        (head, entry) if entry and head in APP_KEYS and APP_KEYS[head].kind.entries else (key, "")
    )


def _has(plain: Mapping[str, Any], key: str) -> bool:
    head, entry = _split(key)
    return head in plain and (not entry or entry in plain[head])


def _get(plain: Mapping[str, Any], key: str) -> Any:
    head, entry = _split(key)
    value = plain.get(head)
    return value.get(entry) if entry and isinstance(value, Mapping) else value


def _set(plain: dict[str, Any], key: str, value: Any) -> None:
    head, entry = _split(key)
    plain[head] = {**plain.get(head, {}), entry: value} if entry else value


def _without(plain: dict[str, Any], origins: Mapping[str, str]) -> dict[str, Any]:
    plain.update(without_additions(plain, origins))
    for key, origin in origins.items():
        head, entry = _split(key)
        if origin == BY_HAND or not _has(plain, key):
            continue
        if entry:
            plain[head] = {one: value for one, value in plain[head].items() if one != entry}
        if not entry or not plain[head]:
            del plain[head]
    return plain


def _checked(name: str, plain: dict[str, Any], origins: Mapping[str, str]) -> App:
    """Return the app that ``plain`` describes.

    :raises InvalidError: it is invalid; names the values that come from a release.
    """
    plain["origins"] = dict(origins)
    try:
        return check_app(name or "app", plain)
    except InvalidError as error:
        raise InvalidError([_attributed(fault, origins) for fault in error.faults]) from None


def _attributed(fault: Fault, origins: Mapping[str, str]) -> Fault:
    origin = origins.get(fault.key, BY_HAND)
    if origin == BY_HAND:
        return fault
    where = "was found in the release, and" if origin == FOUND else f"comes from {origin}, and"
    return Fault(fault.key, f"{where} {fault.problem}", fault.allowed)


def complete_order(app: App, order: DeployOrder) -> DeployOrder:
    """Fill in a deployment request's source, git ref and prompt answers from the app's settings."""
    # A rebuild repeats the running version, which may still be the one in ``cwd``.
    repeats_cwd = (order.security or order.repeat) and not app.release and app.is_set_up_in_place
    if app.source is None or repeats_cwd:
        return order
    answers = {**app.answers, **order.answers}
    script = order.script if app.is_set_up_in_place else None
    if order.script is not None and script is None:
        answers[SCRIPT] = order.script
    ref = order.ref if order.source or order.ref else app.ref
    source = order.source or (without_version(app.source) if ref else app.source)
    return msgspec.structs.replace(order, source=source, ref=ref, answers=answers, script=script)


def configure_for_release(
    name: str, app: App, release: Release | None, order: DeployOrder | None = None
) -> tuple[App, tuple[str, ...]]:
    """Apply a release's settings; return the app, and the settings that the user overrides.

    :param release: None means the app's own directory.
    :param order: the deployment request, whose source, ref and answers, or else script, are stored
        in the app's settings.
    :raises InvalidError: the release's settings conflict.
    """
    changes: dict[str, object] = {"release": None if release is None else release.name}
    own = (release.label, release.digest) if release else ()
    changes["rolled_back"] = {key: each for key, each in app.rolled_back.items() if key not in own}
    if order is not None and order.script is not None and app.is_set_up_in_place:
        changes.update(script=order.script)
    if order is not None and order.source is not None:
        if app.source is not None:
            answers = {key: value for key, value in order.answers.items() if key != DATABASE}
            changes.update(answers={**app.answers, **answers} if app.cwd else answers)
        # Developers set no source, and an uploaded artifact only overrides it while it is live.
        keeps_source = app.access_id or (order.prebuilt and not is_upload(app.source))
        is_default = app.source is None and (order.source, order.ref) == (app.cwd, None)
        if not (is_default or (keeps_source and is_upload(order.source))):
            app = app.with_source(order.source, order.ref)
    if order is not None and app.release is None and app.closed_paths is not None:
        changes.update(closed_paths={}, hidden_files=())  # the release replaces its directory's
    changed = msgspec.structs.replace(app, **changes)
    if release is None and not app.origins:
        return changed, ()
    if release is not None and release.name != app.release:
        changed = with_recipe(name, changed, release.recipe)
    release = release or _OWN_DIRECTORY
    kept: Mapping[str, Any] | None = None
    if order is not None and release.name > (app.release or ""):
        declares = release.has_own_config or (release.commit and not release.prebuilt)
        kept = {} if declares and not (order.repeat or order.security) else None
    elif changed.release != app.release:
        changed = with_lasting_keys(changed)
        closed = closed_entries(paths_left_open(app, release.found))
        kept = {**_rules_to_keep(name, app, changed, release), **closed}
    return with_release(name, changed, release, kept)


def describe_release_settings(
    name: str, release: Release, overruled: tuple[str, ...]
) -> Iterator[str]:
    """Yield notes on a release's settings, including those that the user's own overrule.

    :param overruled: the names of the release's settings that don't take effect.
    """
    yield from release.notes
    for file in dict.fromkeys(where.file for where in release.carried.values()):
        keys = (key for key, where in release.carried.items() if where.file == file)
        yield f"this source has no {file}, so these settings stay as they are: {', '.join(keys)}"
    if own := [key for key in release.config if key not in release.carried]:
        yield f"settings from {release.config_file}: {', '.join(own)}"
        yield from weak_rule_warnings(release.config)
    for key in overruled:
        where = release.config_file if key.partition(".")[0] in release.config else "the release"
        if isinstance(key, LooseningKey):
            yield (
                f"{key} from {where} is ignored where it could loosen your own settings (to "
                f"change them: ood config -a {quote(name)} -s {quote(key)} VALUE)"
            )
            continue
        yield (
            f"{key} keeps the value that you set; {where} has a different one (to use it: ood "
            f"config -a {quote(name)} --unset {quote(key)})"
        )
