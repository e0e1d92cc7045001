"""Reports access that a change of settings opens up, or that a new access rule leaves open.

It compares who has access, not the settings, so it needs no list of possible mistakes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

from ood.model.access.effective import (
    AddressFilter,
    PathAccess,
    access_at,
    access_rule_paths,
    is_within,
    networks_of,
)
from ood.model.access.route_changes import bypassed_rules
from ood.model.access.summary import describe_access, named
from ood.model.document import App, Document
from ood.model.http.local_proxies import LOCAL_NETWORKS
from ood.model.values.networks import EVERYBODY

NO_PASSWORD = "without a password"  # noqa: S105 - a message


def opened_access_warnings(before: Document, after: Document) -> list[str]:
    """Return warnings about the access rules that a configuration change loosens."""
    found: list[str] = []
    for name, app in after.apps.items():
        old = before.apps.get(name)
        if old is None or old == app or not app.serves_http:
            continue
        found += opened_path_warnings(name, old, app)
        if old.private and not app.private:
            found.append(f"{name} is now open without its private link.")
        found += (f"{name}: {text}." for text in bypassed_rules(before, after, name))
    found += (
        f"The allow setting of {name} lists a trusted proxy, but it is matched against visitors' "
        "addresses, so they are refused. Remove the proxy from allow. To accept only requests "
        "that come through the proxy: ood config -s trustedProxiesOnly true"
        for name in sorted(_allowing_proxies(after) - _allowing_proxies(before))
    )
    return found


def _allowing_proxies(document: Document) -> set[str]:
    """Return the apps whose ``allow`` names a trusted proxy; this machine is also a client."""
    proxies = set(document.settings.trusted_proxies) - {*LOCAL_NETWORKS, *EVERYBODY}
    if not proxies:
        return set()
    return {
        name
        for name, app in document.apps.items()
        if any(proxies.intersection(rule.allow or ()) for rule in app.rules.values())
        or proxies.intersection(app.allow)
    }


def opened_path_warnings(name: str, before: App, after: App) -> Iterator[str]:
    """Yield a warning for each URL path that a change opens up or a new rule leaves open."""
    paths = sorted(access_rule_paths(before) | access_rule_paths(after))
    old = {path: access_at(before, path) for path in paths}
    new = {path: access_at(after, path) for path in paths}
    gains = cache(_gains)
    for index, path in enumerate(paths):
        above = next((outer for outer in reversed(paths[:index]) if is_within(path, outer)), None)
        opened = gains(old[path], new[path])
        if opened and (above is None or opened != gains(old[above], new[above])):
            below = (inner for inner in paths[index + 1 :] if is_within(inner, path))
            still = [inner for inner in below if {*opened} <= {*gains(new[inner], new[path])}]
            yield f"{name}{path} {_describe(after, opened, _outermost(still))}."
        elif above is not None and not opened and gains(new[above], old[above]):
            known = gains(old[above], old[path])
            left = [gain for gain in gains(new[above], new[path]) if gain not in known]
            if left:
                yield f"{name}{path} stays open {' and '.join(left)}, because of its own rule."


def _describe(app: App, opened: Sequence[str], exceptions: Sequence[str]) -> str:
    """Say whom a path now admits, and at which paths below it that isn't so."""
    state = "is private, and its link now gives access" if app.private else "is now open"
    if exceptions and [*opened] == [NO_PASSWORD]:
        return f"{state}: {describe_access(app)}"
    text = f"{state} {' and '.join(opened)}"
    return f"{text}, except for {named(exceptions)}" if exceptions else text


def _outermost(paths: Sequence[str]) -> list[str]:
    return [path for path in paths if sum(is_within(path, outer) for outer in paths) == 1]


def admits_more(before: App, after: App) -> bool:
    """Whether a change admits a visitor, or a visitor's identity header, that was refused."""
    paths = access_rule_paths(before) | access_rule_paths(after)
    return not {*before.forward_auth_headers} <= {*after.forward_auth_headers} or any(
        _gains(access_at(before, path), access_at(after, path)) for path in paths
    )


def lacks_new_restriction(other: App, before: App, after: App) -> bool:
    """Whether ``other`` admits visitors whom a change of an app begins to refuse."""
    if (before.basic_auth.items() - after.basic_auth.items()) & other.basic_auth.items():
        return bool(after.basic_auth)  # a password is replaced or revoked
    for path in access_rule_paths(before) | access_rule_paths(after):
        old, new, beside = (access_at(app, path) for app in (before, after, other))
        if _gains(new, old) and {*_gains(new, beside)} - {*_gains(old, beside)}:
            return True
    return False


def _gains(strict: PathAccess, loose: PathAccess) -> tuple[str, ...]:
    """Describe the clients that ``loose`` admits and ``strict`` refuses."""
    found = []
    if strict.users and not loose.users:
        found.append(NO_PASSWORD)
    elif strict.users and loose.users - strict.users:
        found.append(f"to the user {named(sorted(loose.users - strict.users))}")
    if strict.auth_server and not loose.auth_server:
        found.append("without forward authentication")
    if addresses := _further_addresses(strict, loose):
        found.append(f"to {addresses}")
    if strict.needs_certificate and not loose.needs_certificate:
        found.append("without a client certificate")
    if strict.has_rate_limit and not loose.has_rate_limit:
        found.append("without a rate limit")
    found += (f"without its {key} rule" for key, _ in sorted(strict.opaque - loose.opaque))
    return tuple(found)


def _further_addresses(strict: PathAccess, loose: PathAccess) -> str:
    if (strict.allow, strict.deny) == (loose.allow, loose.deny):
        return ""
    old, new = AddressFilter(strict.allow, strict.deny), AddressFilter(loose.allow, loose.deny)
    networks = networks_of(old, new)
    further = [str(net) for net in networks if new.allows(net) and not old.allows(net)]
    if {*EVERYBODY} <= {*further}:
        return "all addresses that aren't denied" if loose.deny else "all addresses"
    return named(further)
