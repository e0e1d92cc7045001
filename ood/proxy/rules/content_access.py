"""Applies the guards of a piece of content to requests that reach it by another way in.

A site's guards cover its parts under any host name, and a file's guards cover every URL for which
that file is sent.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping

import msgspec

from ood.model.http.urlpath import UrlPath, read_target
from ood.proxy.core import localreply
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.core.rules.basicauth import credentials, without_credentials
from ood.proxy.core.rules.headers import HeaderChange
from ood.proxy.core.rules.preflight import PreflightAnswer, is_preflight
from ood.proxy.core.static.paths import FileName
from ood.proxy.rules.app_rules import Hold, RuleContext, SiteRules, Verdict

Sites = Mapping[str, SiteRules]
Place = tuple[SiteRules, UrlPath]
"""A site, and the path that some content has there."""

_ROOT = read_target(b"/")
_UNSHARED = HeaderChange({"Cache-Control": "private, no-store"})


def guard_part(
    sites: Sites, routed: RoutedRequest, original: Request, context: RuleContext
) -> Verdict:
    """Apply the guards of the sites to which the requested apps belong as parts.

    :param original: the request as the client sent it.
    """
    asked = ((routed.site, original.target), (routed.app, routed.request.target))
    try:
        places = [
            place
            for name, target in dict.fromkeys(asked)
            if name in sites and sites[name].part_of
            for place in _enclosing(sites, routed, name, read_target(target))
        ]
    except ValueError as error:
        return localreply.malformed(400, str(error))
    verdict = _passed(_guards(places), {}, routed, original, context)
    if not isinstance(verdict, RoutedRequest):
        return verdict
    if is_preflight(original) and any(site.app.basic_auth for site, _ in places):
        return msgspec.structs.replace(verdict, changes=(PreflightAnswer(), *verdict.changes))
    return verdict


def guard_file(
    sites: Sites,
    routed: RoutedRequest,
    original: Request,
    names: Iterable[FileName],
    context: RuleContext,
) -> Verdict:
    """Apply the guards of a file's names, as far as the request's URL doesn't have them too."""
    guards: dict[Hashable, _Guard] = {}
    try:
        known = _guards(_places(sites, routed, routed.request.target))
        for name in names:
            own = _guards(_places(sites, routed, name.target))
            around = _guards(_places(sites, routed, name.neighbour)) if name.derived else {}
            guards |= {key: guard for key, guard in own.items() if key not in around}
    except ValueError as error:
        return localreply.malformed(400, str(error))
    verdict = _passed(guards, known, routed, original, context)
    selective = any(guard.selective for key, guard in guards.items() if key not in known)
    if selective and isinstance(verdict, RoutedRequest):
        # A cache would show the file to all who may ask for the URL.
        return msgspec.structs.replace(verdict, changes=(*verdict.changes, _UNSHARED))
    return verdict


def _places(sites: Sites, routed: RoutedRequest, target: bytes) -> Iterator[Place]:
    """Yield the places of what ``routed.app`` has at ``target``."""
    path = read_target(target)
    yield sites[routed.app], path
    yield from _enclosing(sites, routed, routed.app, path)
    front = sites.get(routed.site)
    if front is not None and front.name != routed.app:
        path = read_target(routed.below + target)
        if front.route_of(path).app == routed.app:
            yield front, path
            yield from _enclosing(sites, routed, front.name, path)


def _enclosing(
    sites: Sites, routed: RoutedRequest, name: str, path: UrlPath, below: tuple[str, ...] = ()
) -> Iterator[Place]:
    """Yield the places that a path of the part ``name`` has in the sites above it.

    :param below: the parts on the way here, since ``partOf`` may go round in a circle.
    """
    site = sites.get(sites[name].part_of)
    if site is None or name in below:
        return
    if site.name == routed.site and not below:
        return  # the request came through that site
    if name == routed.site and routed.peer.local:
        return  # the site's own server calls the part's port, and has no password
    routes = ((prefix, route) for prefix, route in site.app.routes.items() if route.app == name)
    prefixes = {prefix.rstrip("/") if route.strip else "" for prefix, route in routes} or {""}
    own = b"/" if path.sent == b"*" else path.sent + path.rest
    paths = [read_target(prefix.encode("ascii") + own) for prefix in sorted(prefixes)]
    if any(site.route_of(outer).app != name for outer in paths):
        paths.append(_ROOT)  # what the site opens at this path is something else
    for outer in paths:
        yield site, outer
        yield from _enclosing(sites, routed, site.name, outer, (*below, name))


class _Guard(msgspec.Struct, frozen=True):
    """A check of the client; of its password if ``path`` is set."""

    rules: SiteRules
    path: UrlPath | None = None

    @property
    def selective(self) -> bool:
        """Whether some clients never pass it, unlike a rate limit."""
        return self.path is not None or bool(self.rules.app.allow or self.rules.app.deny)


def _guards(places: Iterable[Place]) -> dict[Hashable, _Guard]:
    """Return the guards of some places; those that admit the same clients have the same key."""
    found: dict[Hashable, _Guard] = {}
    for site, path in places:
        for rules in site.at(path):
            app = rules.app
            if rules.by_address or app.client_ca or app.maintenance:
                found[site.name, app.allow, app.deny, rules.rate] = _Guard(rules)
            if rules.needs_password([path]):
                found[site.name, tuple(app.basic_auth)] = _Guard(rules, path)
    return found


def _passed(
    guards: Mapping[Hashable, _Guard],
    known: Mapping[Hashable, _Guard],
    routed: RoutedRequest,
    original: Request,
    context: RuleContext,
) -> Verdict:
    """Return the request after it has passed ``guards``, or what stops it.

    :param known: the guards that it has passed already.
    """
    new = [guard for key, guard in guards.items() if key not in known]
    rates = [guard.rules.rate for guard in known.values()]
    for rules in (guard.rules for guard in new if guard.path is None):
        counted = context.again or rules.rate in rates
        stop: LocalReply | Hold | None = rules.admit(routed.peer, counted=counted, now=context.now)
        if stop is not None:
            return stop
        rates.append(rules.rate)
    for guard in new:
        if guard.path is not None:
            user, refusal = guard.rules.authenticate(original, [guard.path], context)
            if refusal is not None:
                return refusal
            if user:
                request = routed.request
                if credentials(request.fields) == credentials(original.fields):  # else a rule's
                    request = request.changed(fields=without_credentials(request.fields))
                routed = msgspec.structs.replace(routed, request=request, user=user)
    return routed
