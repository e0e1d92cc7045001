"""Sends the hashed files that a worker lacks, because they belong to another release.

Such a file was public in its own release. The app is still asked first, in the visitor's name, so
that a refusal stands.
"""

from __future__ import annotations

import msgspec
from twisted.internet.defer import Deferred

from ood.proxy import limits
from ood.proxy.assets.asking import Question
from ood.proxy.cache.lookup import READING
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


def kept_handler(
    context: ProxyContext, downstream: Downstream, routed: RoutedRequest, original: Request
) -> Handler | None:
    """Return the handler for a request that a worker may be unable to answer; else None."""
    request, site = routed.request, context.assets.sites[routed.app]
    if not request.target.startswith(site.prefixes) or request.method not in READING:
        return None
    if request.length or request.upgrade:
        return None
    return _KeptFile(context, downstream, routed, original).handler()


class _KeptFile:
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
        self._question: Question | None = None

    def handler(self) -> Handler | None:
        """Return the next step; None if the request is for the app."""
        context, question = self._context, self._question
        site = context.assets.sites.get(self._routed.app)
        if site is None:
            return None
        if self._path not in site.kept:
            left = self._latest - context.clock.seconds()
            waits = site.assets.surveying and left > 0 and not context.draining
            changed = site.when_changed() if waits else None
            return None if changed is None else self._pause(changed, left)
        if question is None:
            return self._pause(self._ask(), limits.WAIT_SECONDS)
        if question.status not in NO_REFUSAL:
            return None
        return file_handler(context, self._downstream, self._routed, self._original, _exchange)

    def _ask(self) -> Deferred[None]:
        request = self._routed.request
        request = request.changed(fields=with_conditions(request.fields, b""))
        routed = msgspec.structs.replace(self._routed, request=request, changes=())
        self._question = Question(self._context, routed, 0)
        return self._question.ask(lambda *arguments: _exchange(*arguments[:3]), request)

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
