"""Finds the access rules that a change of routes or of an app's parent leads around."""

from __future__ import annotations

from collections.abc import Iterator

from ood.model.access.effective import (
    AddressFilter,
    PathAccess,
    access_at,
    access_rule_paths,
    is_within,
    networks_of,
)
from ood.model.document import App, Document
from ood.model.http.rules import Route


def bypassed_rules(before: Document, after: Document, name: str) -> Iterator[str]:
    """Describe the access rules that an app's new routes or parent lead around."""
    old, app = before.app(name), after.app(name)
    lost = {*before.protectors(name)} - {*after.protectors(name)} if app.serves_http else ()
    yield from (f"the access rules of {parent} no longer cover {name}" for parent in sorted(lost))
    if old.routes == app.routes:
        return
    yield from _new_routes(name, old, app)
    for component in after.components(name):
        is_public = has_public_name(component, after.apps[component])
        if is_public and component in before.components(name):
            yield from _uncovered_component(name, old, app, component)


def has_public_name(name: str, app: App) -> bool:
    return app.default or app.hosts(name) not in ((), (f"{name}.localhost",))


def _new_routes(name: str, before: App, after: App) -> Iterator[str]:
    """Yield a warning for each new route that lacks an earlier route's access rules."""
    for prefix, route in after.routes.items():
        if before.routes.get(prefix) == route:
            continue
        for protected, inner in _routed_paths(before, route.app):
            path = stripped_prefix(prefix, route) + inner
            if is_within(path, prefix) and _admits_more(
                access_at(after, path), access_at(before, protected)
            ):
                yield (
                    f"{name}{prefix} is routed to {route.app}, bypassing the access rules of "
                    f"{name}{protected}"
                )
                break


def _uncovered_component(name: str, before: App, after: App, component: str) -> Iterator[str]:
    """Yield a warning if a parent's access rules no longer cover a component's domains.

    On its own domains, a component has the parent's rules for each path that is routed to it.
    """
    routes = ((prefix, route) for prefix, route in after.routes.items() if route.app == component)
    bases = {stripped_prefix(prefix, route) for prefix, route in routes} or {""}
    for protected, inner in _routed_paths(before, component):
        strict = access_at(before, protected)
        if all(_admits_more(access_at(after, base + inner), strict) for base in bases):
            yield (
                f"the access rules of {name}{protected} no longer cover {component} "
                "on its own domains"
            )
            return


def _routed_paths(parent: App, app: str) -> Iterator[tuple[str, str]]:
    """Yield each routed path where access may change, as ``parent`` and ``app`` see it."""
    for prefix, route in parent.routes.items():
        if route.app == app:
            below = {path for path in access_rule_paths(parent) if is_within(path, prefix)}
            for path in sorted({prefix.rstrip("/"), *below}):
                yield path, path.removeprefix(stripped_prefix(prefix, route))


def stripped_prefix(prefix: str, route: Route) -> str:
    """Return the prefix that a route removes from paths."""
    return prefix.rstrip("/") if route.strip else ""


def _admits_more(loose: PathAccess, strict: PathAccess) -> bool:
    """Compare logins and addresses; a client certificate is for the whole app."""
    if strict.auth_server not in (None, loose.auth_server) or strict.opaque - loose.opaque:
        return True
    if strict.users and not (loose.users and loose.users <= strict.users):
        return True
    old, new = AddressFilter(strict.allow, strict.deny), AddressFilter(loose.allow, loose.deny)
    return any(new.allows(net) and not old.allows(net) for net in networks_of(old, new))
