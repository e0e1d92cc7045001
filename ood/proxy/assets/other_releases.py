"""Sends the hashed files that a worker lacks, because they belong to another release.

Such a file was public in its own release. The app is still asked first, on the visitor's behalf, so
that a refusal stands.
"""

from __future__ import annotations

import msgspec
from twisted.internet.defer import Deferred

from ood.proxy import limits
from ood.proxy.assets.subrequest import Subrequest
from ood.proxy.cache.lookup import READ_METHODS
from ood.proxy.context import ProxyContext
from ood.proxy.core.caching.reuse import with_conditions
from ood.proxy.core.heads import Request
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.forwarding.exchange import Exchange
from ood.proxy.paused import PausedRequest
from ood.proxy.static.choice import file_handler

SURVEY_SECONDS = 30.0
"""How long a request waits for the survey of a new release, which usually takes under a second."""
NO_REFUSAL = frozenset((200, 404))
"""Statuses for a missing file: single-page applications answer any path with their front page."""


def other_release_handler(
    context: ProxyContext, downstream: Downstream, routed: RoutedRequest, original: Request
) -> Handler | None:
    """Return a handler for an asset of another release, or None to leave it to the app."""
    request, index = routed.request, context.assets.by_app[routed.app]
    if not request.target.startswith(index.prefixes) or request.method not in READ_METHODS:
        return None
    if request.length or request.upgrade:
        return None
    return _OtherReleaseFile(context, downstream, routed, original).handler()


class _OtherReleaseFile:
    """A request for a hashed asset that may belong to a release other than the worker's."""

    def __init__(
        self,
        context: ProxyContext,
        downstream: Downstream,
        routed: RoutedRequest,
        original: Request,
    ) -> None:
        self._context = context
        self._downstream = downstream
        self._routed = routed
        self._original = original
        self._path = routed.request.target.partition(b"?")[0]
        self._latest = context.clock.seconds() + SURVEY_SECONDS
        self._subrequest: Subrequest | None = None

    def handler(self) -> Handler | None:
        """Return the next step; None if the request is for the app."""
        context, subrequest = self._context, self._subrequest
        index = context.assets.by_app.get(self._routed.app)
        if index is None:
            return None
        if self._path not in index.kept:
            left = self._latest - context.clock.seconds()
            waits = index.assets.surveying and left > 0 and not context.draining
            changed = index.when_changed() if waits else None
            return None if changed is None else self._pause(changed, left)
        if subrequest is None:
            return self._pause(self._ask(), limits.WAIT_SECONDS)
        if subrequest.status not in NO_REFUSAL:
            return None
        return file_handler(context, self._downstream, self._routed, self._original, _exchange)

    def _ask(self) -> Deferred[None]:
        request = self._routed.request
        request = request.changed(fields=with_conditions(request.fields, b""))
        routed = msgspec.structs.replace(self._routed, request=request, changes=())
        self._subrequest = Subrequest(self._context, routed, 0)
        return self._subrequest.send(lambda *arguments: _exchange(*arguments[:3]), request)

    def _pause(self, ready: Deferred[None], seconds: float) -> Handler:
        return PausedRequest(
            self._downstream, ready, seconds=seconds, timeout_page=None, resume=self._resume
        )

    def _resume(self) -> None:
        context, downstream = self._context, self._downstream
        handler = self.handler()
        downstream.handler = handler = handler or Exchange(context, downstream, self._routed)
        handler.start()


def _exchange(context: ProxyContext, downstream: Downstream, routed: RoutedRequest) -> Handler:
    return Exchange(context, downstream, routed)
