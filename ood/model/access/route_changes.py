"""Reports access that is opened up by a change of routes or of the default app."""

from __future__ import annotations

from collections.abc import Iterator

from ood.model.access.effective import (
    Access,
    Addresses,
    access_at,
    guarded_paths,
    is_within,
    networks_of,
)
from ood.model.document import App, Document
from ood.model.http.rules import Route


def side_openings(before: Document, after: Document) -> list[str]:
    """Describe, in sentences, what ``after`` shows past the guards of ``before``."""
    found = list(_last_site(before.sites(), after.sites()))
    for name, site in after.apps.items():
        old = before.apps.get(name)
        if old is None or old.routes == site.routes:
            continue
        found += _new_routes(name, old, site)
        for part in after.parts(name):
            if part in before.parts(name) and _has_public_name(part, after.apps[part]):
                found += _uncovered_part(name, old, site, part)
    return list(dict.fromkeys(found))


def _last_site(before: Document, after: Document) -> Iterator[str]:
    left = [(name, app) for name, app in after.apps.items() if not app.clone_of]
    if sum(not app.clone_of for app in before.apps.values()) > 1 and len(left) == 1:
        ((name, app),) = left
        if not (app.default or _has_public_name(name, app)):
            yield f"{name} is now the only web app, so anyone can reach it under any host name."


def _has_public_name(name: str, app: App) -> bool:
    return app.default or app.hosts(name) not in ((), (f"{name}.localhost",))


def _new_routes(name: str, before: App, after: App) -> Iterator[str]:
    """Yield a sentence for each new route to an app that lacks the guards of an earlier one."""
    for prefix, route in after.routes.items():
        if before.routes.get(prefix) == route:
            continue
        for guarded, inner in _routed_paths(before, route.app):
            path = _base(prefix, route) + inner
            if is_within(path, prefix) and _admits_more(
                access_at(after, path), access_at(before, guarded)
            ):
                yield (
                    f"{name}{prefix} is routed to {route.app}, bypassing the access rules of "
                    f"{name}{guarded}."
                )
                break


def _uncovered_part(name: str, before: App, after: App, part: str) -> Iterator[str]:
    """Under its own names, a part has the site's guards for each path that leads to it."""
    routes = ((prefix, route) for prefix, route in after.routes.items() if route.app == part)
    bases = {_base(prefix, route) for prefix, route in routes} or {""}
    for guarded, inner in _routed_paths(before, part):
        strict = access_at(before, guarded)
        if all(_admits_more(access_at(after, base + inner), strict) for base in bases):
            yield f"The access rules of {name}{guarded} no longer cover {part} on its own domains."
            return


def _routed_paths(site: App, app: str) -> Iterator[tuple[str, str]]:
    """Yield the paths to ``app`` at which access may differ: as the site and the app see them."""
    for prefix, route in site.routes.items():
        if route.app == app:
            below = {path for path in guarded_paths(site) if is_within(path, prefix)}
            for path in sorted({prefix.rstrip("/"), *below}):
                yield path, path.removeprefix(_base(prefix, route))


def _base(prefix: str, route: Route) -> str:
    """Return what a route removes from paths."""
    return prefix.rstrip("/") if route.strip else ""


def _admits_more(loose: Access, strict: Access) -> bool:
    """Compare passwords and addresses; a client certificate is for the whole site."""
    if strict.users and not (loose.users and loose.users <= strict.users):
        return True
    old, new = Addresses(strict.allow, strict.deny), Addresses(loose.allow, loose.deny)
    return any(new.allows(net) and not old.allows(net) for net in networks_of(old, new))
