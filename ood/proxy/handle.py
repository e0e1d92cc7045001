"""Handles requests, independent of their protocol."""

from __future__ import annotations

from functools import partial

import msgspec

from ood.model.access.privacy import LINK_TARGET
from ood.model.http.local_proxies import LOCAL_ADDRESSES
from ood.net.health_probes import is_monitoring_request
from ood.proxy import limits
from ood.proxy.assets.memory import DOT, serve_asset
from ood.proxy.assets.other_releases import other_release_handler
from ood.proxy.cache.lookup import serve_cached
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.compress import Compression, with_app_etags
from ood.proxy.core.forward import Peer
from ood.proxy.core.grammar import HEAD_BYTES_MAX
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.route import is_loopback
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.forward_auth import Admissions, authorize
from ood.proxy.forwarding.buffered import BufferedRequest, needs_buffering
from ood.proxy.forwarding.exchange import Exchange
from ood.proxy.httpspolicy import ACME_PREFIX, WEBHOOK_PREFIX
from ood.proxy.listener import EntryPoint
from ood.proxy.paused import PausedRequest
from ood.proxy.pushes import PushHandler
from ood.proxy.rules.app_rules import MaintenanceHold
from ood.proxy.static.choice import file_handler
from ood.traffic.tracker import RequestTracker


def handle_request(
    context: ProxyContext, downstream: Downstream, entry: EntryPoint, request: Request, peer: Peer
) -> None:
    """Start the handler for ``request``, or respond at once."""
    routes, address = context.routes, peer.address
    app = entry.app or routes.for_client(request.host, address, request.fields)
    if address in LOCAL_ADDRESSES and app is not None:
        context.local_proxies.inspect(app, request, (address, peer.port), entry.port)
    is_refused = entry.app is None and context.rules.refuses(address)
    if context.rules.behind_proxy and entry.sender in ("", app):
        peer = context.rules.real_peer(peer, request)
        if app is not None and entry.app is None:
            app = routes.for_client(request.host, peer.address, request.fields)
    if entry.app is not None:
        peer = context.rules.on_own_port(entry.app, peer, address)
    downstream.peer = peer
    downstream.stats = RequestTracker(
        context.traffic, app or "", request, peer.address, downstream.version
    )
    if is_refused:
        downstream.page(
            context.https_policy.validate(request) or localreply.not_from_trusted_proxy()
        )
        return
    if app is not None and entry.app is None and request.target.startswith(WEBHOOK_PREFIX):
        hooks = context.pushes
        if hooks is not None and hooks.knows(app, request.target):
            downstream.handler = handler = PushHandler(hooks, downstream, app, request)
            handler.start()
            return
    https = context.https_policy
    if entry.app is None and (
        app not in https.unaffected or request.target.startswith(ACME_PREFIX)
    ):
        page = https.answer(app, request, peer, entry)
        if page is not None:
            page = _looped(context, app, request) or page
            if page.status == 308 and app is not None:
                context.loops.redirected(app, request, peer)
            downstream.page(page)
            return
    if app is None:
        local = routes.is_local(request.host)
        missing = localreply.localhost_only() if local else localreply.unknown_host(request.host)
        downstream.page(context.rules.customize_page(missing, ""))
    elif app in context.rules.private.published and request.target.startswith(LINK_TARGET):
        downstream.page(context.rules.private.published[app])
    elif app in context.direct or (entry.app is not None and _is_direct(context, entry, address)):
        _serve(context, downstream, RoutedRequest(app, request, peer), request, app)
    else:
        _apply_rules(context, downstream, app, request, frozenset())


def _is_direct(context: ProxyContext, entry: EntryPoint, address: str) -> bool:
    """Whether ``directPort`` exempts a client of an app's own port from the rules."""
    return entry.app in context.direct_ports and not entry.sender and is_loopback(address)


def _looped(context: ProxyContext, app: str | None, request: Request) -> LocalReply | None:
    """Answer a request that an upstream sent back: a redirect to HTTPS would never end."""
    servers = () if app is None else context.apps.backends(app).workers()
    for server in servers:
        if server.loop_mark and server.loop_mark in request.fields:
            server.looped()
            return localreply.loop_detected(server.app)
    return None


def _apply_rules(
    context: ProxyContext,
    downstream: Downstream,
    app: str,
    request: Request,
    waited: frozenset[str | bytes],
    *,
    admissions: Admissions | None = None,
) -> None:
    """Serve a request, refuse it, or pause it and apply the rules again later.

    :param waited: the maintenance windows and password checks already waited for, once each.
    """
    rules, peer = context.rules, downstream.peer
    again = bool(waited) or admissions is not None
    if again and downstream.stats is not None:
        downstream.stats.restart_wait()
    app = rules.renamed.get(app, app)
    verdict = rules.decide(app, request, peer, again=again)
    if isinstance(verdict, LocalReply):
        downstream.page(verdict)
        return
    if isinstance(verdict, RoutedRequest):
        if verdict.auth_checks:
            known: Admissions = admissions or {}
            retry = partial(
                _apply_rules, context, downstream, app, request, waited, admissions=known
            )
            step = authorize(context, downstream, verdict, request, admissions=known, resume=retry)
            if isinstance(step, Handler):
                downstream.handler = step
                step.start()
                return
            verdict = step
        _serve(context, downstream, verdict, request, app)
        return
    what = verdict.app if isinstance(verdict, MaintenanceHold) else verdict.check.key
    if what in waited:
        ready, seconds = None, 0.0
    elif isinstance(verdict, MaintenanceHold):
        ready, seconds = rules.wait_for_maintenance(verdict.app), verdict.seconds
    else:
        ready, seconds = rules.check_password(verdict.check, peer.address), limits.PASSWORD_SECONDS
    if ready is None:
        downstream.page(verdict.page)
        return
    resume = partial(_apply_rules, context, downstream, app, request, waited | {what})
    downstream.handler = handler = PausedRequest(
        downstream, ready, seconds=seconds, timeout_page=verdict.page, resume=resume
    )
    handler.start()


def _serve(
    context: ProxyContext,
    downstream: Downstream,
    routed: RoutedRequest,
    original: Request,
    host_app: str,
) -> None:
    """Start the handler for a routed request.

    :param original: the request as the client sent it.
    :param host_app: the app for its Host.
    """
    app, request = routed.app, routed.request
    if original.end > HEAD_BYTES_MAX and original.end > context.longest_head(app):
        page = localreply.malformed(431, "the request's headers are too long")
        downstream.page(context.rules.customize_page(page, host_app))
        return
    if app in context.asleep and not original.upgrade:
        rewritten = routed.below + request.target != original.target
        health_path = None if rewritten else context.asleep[app]
        if is_monitoring_request(request.method, request.target, original.fields, health_path):
            downstream.page(localreply.asleep())
            return
    if host_app not in context.https_policy.unaffected:
        routed = context.https_policy.with_hsts(host_app, routed)
    stats = downstream.stats
    assert stats is not None
    stats.fields, stats.user = request.fields, routed.user
    if app in context.cached_apps.default_lifetimes and not routed.directory:
        serve_cached(context, downstream, routed, original, handler_of)
        return
    if DOT in request.target and serve_asset(context, downstream, routed, original, handler_of):
        return
    downstream.handler = handler = handler_of(context, downstream, routed, original)
    handler.start()


def handler_of(
    context: ProxyContext, downstream: Downstream, routed: RoutedRequest, original: Request
) -> Handler:
    """Return the handler of a routed request, not started yet.

    :param original: the request as the client sent it. ``requestHeaders`` are for the app and
        don't change what ood itself does.
    """
    app = routed.app
    if app in context.compressing and not routed.passed_on:  # else the first machine does
        changes = (*routed.changes, Compression(original))
        original, request = with_app_etags(original), with_app_etags(routed.request)
        routed = msgspec.structs.replace(routed, changes=changes, request=request)
    if app in context.with_files or routed.directory:
        return file_handler(context, downstream, routed, original, _app_handler)
    if app in context.assets.by_app:
        handler = other_release_handler(context, downstream, routed, original)
        if handler is not None:
            return handler
    return _app_handler(context, downstream, routed)


def _app_handler(context: ProxyContext, downstream: Downstream, routed: RoutedRequest) -> Handler:
    if routed.request.length and needs_buffering(context, routed):
        return BufferedRequest(context, downstream, routed)
    return Exchange(context, downstream, routed)
