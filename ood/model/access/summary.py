"""Says who has access to an app, from the rules in force at each of its paths."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache

from ood.model.access.effective import (
    AddressFilter,
    PathAccess,
    access_at,
    access_rule_paths,
    is_within,
    networks_of,
)
from ood.model.document import BY_PATH_KEYS, HIDING_KEYS, App
from ood.model.schema.path_patterns import is_pattern
from ood.model.values.networks import EVERYBODY

NAMED_MAX = 5
"""Paths, users or networks that one sentence names."""
_PASSWORD = ("needs a password", "need a password")
_LOGIN = ("needs single sign-on", "need single sign-on")
_CERTIFICATE = ("needs a client certificate", "need a client certificate")
_LIMITED = ("admits only some addresses", "admit only some addresses")
_BLOCKING = ("blocks some addresses", "block some addresses")
_CLOSED = ("is closed", "are closed")
_ORDER = (_PASSWORD, _LOGIN, _CERTIFICATE, _LIMITED, _BLOCKING, _CLOSED)
"""What a path can ask of visitors, in the singular and the plural."""


def describe_access(app: App, protectors: Sequence[str] = ()) -> str:
    """Return clauses such as "only /admin needs a password". They name no user or address.

    :param protectors: the apps whose rules cover this one as their component.
    """
    if not app.serves_http:
        return ""
    clauses = ["visitors need the private link"] * app.private + [*_clauses(app)]
    if protectors:
        clauses.append(f"the access rules of {named(protectors)} apply")
    return "; ".join(clauses) or "open to everybody"


def _clauses(app: App) -> Iterator[str]:
    demands = cache(_demands)
    found = {path: access_at(app, path) for path in sorted(access_rule_paths(app))}
    for demand in _ORDER:
        applies = {path: demand in demands(access) for path, access in found.items()}
        if demand is _BLOCKING:  # a path that admits only some is no exception to that
            limited = {path for path in found if path and _LIMITED in demands(found[path])}
            applies = {path: value for path, value in applies.items() if path not in limited}
        if any(applies.values()):
            yield _clause(applies, *demand)
    if others := sorted({key for key, _ in found[""].opaque} & {*HIDING_KEYS}):
        yield f"restricted by {named(others)}"
    paths = {path for key in BY_PATH_KEYS for path in app.access_rules.get(key, ())}
    if patterns := sorted(filter(is_pattern, paths)):
        yield f"the rules for {named(patterns)} match only that exact spelling"


def _demands(access: PathAccess) -> set[tuple[str, str]]:
    addresses = AddressFilter(access.allow, access.deny)
    admitted = {str(network): addresses.allows(network) for network in networks_of(addresses)}
    if not any(admitted.values()):
        return {_CLOSED}
    admits_strangers = any(admitted[network] for network in EVERYBODY)
    found = {
        _PASSWORD: bool(access.users),
        _LOGIN: access.auth_server is not None,
        _CERTIFICATE: access.needs_certificate,
        _LIMITED: not admits_strangers,
        _BLOCKING: admits_strangers and not all(admitted.values()),
    }
    return {demand for demand, applies in found.items() if applies}


def _clause(applies: Mapping[str, bool], singular: str, plural: str) -> str:
    """Name the paths at which a demand begins, each with those below it at which it ends."""
    turns: dict[str, list[str]] = {"": []}
    for path in filter(None, applies):
        above = next(outer for outer in reversed(turns) if is_within(path, outer) or not outer)
        if applies[path] != applies[above]:
            turns[above].append(path)
            turns[path] = []
    texts: dict[str, str] = {}
    for path, inner in reversed(turns.items()):
        exceptions = named(map(texts.pop, inner))
        texts[path] = f"{path} (except {exceptions})" if path and inner else path or exceptions
    if applies[""]:
        return f"every path{texts[''] and ' except '}{texts['']} {singular}"
    return f"only {texts['']} {plural if len(turns['']) > 1 else singular}"


def named(names: Iterable[str]) -> str:
    listed = list(names)
    more = len(listed) - NAMED_MAX
    return ", ".join(listed[:NAMED_MAX]) + (f" and {more} more" if more > 0 else "")
