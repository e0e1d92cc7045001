"""Chooses the file for a request to a static app or a front end, and applies the file's guards."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from shlex import quote

from msgspec import structs

from ood.proxy import limits
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import BodyFilter, ReplacedBody, RoutedRequest
from ood.proxy.core.static.paths import FileName, with_shorter
from ood.proxy.downstream import Downstream, Handler, epoch_seconds
from ood.proxy.paused import PausedRequest
from ood.proxy.siterules import Hold, Pending, Verdict
from ood.proxy.static.answers import Answer, StaticSite, answer_to
from ood.proxy.static.handler import StaticHandler

PAGE_BYTES_MAX = 4 << 20
"""Maximum size of a page held in memory while it is sent; most are a few kilobytes."""

_WANTS_PAGE = re.compile(rb"\n(?i:accept):[^\r\n]*text/html")

AppHandler = Callable[[ProxyContext, Downstream, RoutedRequest], Handler]


def file_handler(
    context: ProxyContext,
    downstream: Downstream,
    routed: RoutedRequest,
    original: Request,
    app_handler: AppHandler,
) -> Handler:
    """Return the handler for a request that a file may answer.

    :param original: the request as the client sent it.
    :param app_handler: returns the handler if the request is for the app behind a front end.
    """
    return _Choice(context, downstream, routed, original, app_handler).handler()


class _Choice:
    """One request, which may have to wait for the check of a password."""

    def __init__(
        self,
        context: ProxyContext,
        downstream: Downstream,
        routed: RoutedRequest,
        original: Request,
        app_handler: AppHandler,
    ) -> None:
        self._context = context
        self._downstream = downstream
        self._routed = routed
        self._original = original
        self._app_handler = app_handler
        self._checked: set[bytes] = set()

    def handler(self) -> Handler:
        app, context = self._routed.app, self._context
        if app in context.statics:
            return self._from_site(context.statics[app])
        if app in context.frontends:
            return self._from_frontend(context.frontends[app])
        return self._to_app(self._routed)  # its settings have changed during a wait

    def _from_site(self, site: StaticSite) -> Handler:
        routed = self._routed
        if not site.running:
            hint = f"Start it: ood start {quote(routed.app)}"
            return self._page(localreply.unavailable(f"{routed.app} is stopped", hint, 0))
        request = routed.request.changed(fields=self._original.fields)
        found = answer_to(request, site, epoch_seconds(), below=routed.below)
        return self._file(found) if isinstance(found, Answer) else self._page(found)

    def _from_frontend(self, site: StaticSite) -> Handler:
        routed, request = self._routed, self._routed.request
        if request.method not in {b"GET", b"HEAD"} or request.upgrade or not site.running:
            return self._to_app(routed)
        files = structs.replace(site, fallback=None)
        found = answer_to(request, files, epoch_seconds(), below=routed.below)
        if isinstance(found, Answer):
            return self._file(found)
        if site.fallback is None or not _WANTS_PAGE.search(b"\n" + request.fields):
            return self._to_app(routed)
        # The app may well have the page, so this doesn't count for the fallback's rate limit.
        verdict = self._decide([FileName(site.fallback), *self._names(site)], counted=True)
        if isinstance(verdict, RoutedRequest):
            changes = (_FrontendFallback(request, site), *verdict.changes)
            return self._to_app(structs.replace(verdict, changes=changes))
        return self._wait(verdict) if isinstance(verdict, Pending) else self._to_app(routed)

    def _names(self, site: StaticSite) -> Sequence[FileName]:
        """Return the names of the file that ``site`` would send, if a guard may depend on them."""
        if not self._context.sites.guards_files(self._routed):
            return ()
        found = answer_to(self._routed.request, site, epoch_seconds())
        if isinstance(found, LocalReply):
            return ()
        if found.file is not None:
            found.file.close()
        return found.names

    def _decide(self, names: Sequence[FileName], *, counted: bool) -> Verdict:
        sites, routed = self._context.sites, self._routed
        if not sites.guards_files(routed):
            return routed
        return sites.decide_file(routed, self._original, with_shorter(names), again=counted)

    def _file(self, found: Answer) -> Handler:
        verdict = self._decide(found.names, counted=bool(self._checked))
        if isinstance(verdict, RoutedRequest):
            if self._downstream.stats is not None:
                self._downstream.stats.user = verdict.user
            return StaticHandler(self._context, self._downstream, verdict, found)
        if found.file is not None:
            found.file.close()
        if isinstance(verdict, Pending):
            return self._wait(verdict)
        return self._page(verdict.page if isinstance(verdict, Hold) else verdict)

    def _wait(self, pending: Pending) -> Handler:
        """Check a password, once, and then choose again."""
        check, sites = pending.check, self._context.sites
        again = check.key in self._checked
        ready = None if again else sites.check_password(check, self._routed.peer.address)
        if ready is None:
            return self._page(pending.page)
        self._checked.add(check.key)
        return PausedRequest(
            self._downstream,
            ready,
            seconds=limits.PASSWORD_SECONDS,
            timeout_page=pending.page,
            resume=self._resume,
        )

    def _resume(self) -> None:
        self._downstream.handler = handler = self.handler()
        handler.start()

    def _page(self, page: LocalReply) -> Handler:
        return StaticHandler(self._context, self._downstream, self._routed, page)

    def _to_app(self, routed: RoutedRequest) -> Handler:
        return self._app_handler(self._context, self._downstream, routed)


class _FrontendFallback:
    """Serves the front end when the app has no such page, which may be a client-side route."""

    def __init__(self, request: Request, site: StaticSite) -> None:
        self._request = request
        self._site = site

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        """Replace the app's "not found"."""
        if response.status != 404:
            return response, None
        found = answer_to(self._request, self._site, epoch_seconds())
        if isinstance(found, LocalReply):
            return response, None
        page = b""
        if found.file is not None:
            if found.length <= PAGE_BYTES_MAX:
                page = found.file.read(found.start, found.length)
            found.file.close()
        if len(page) != found.length:
            return response, None
        changed_head = response.changed(found.response.fields, length=found.length)
        status, reason = found.response.status, found.response.reason
        return replace(changed_head, status=status, reason=reason), ReplacedBody(page)
