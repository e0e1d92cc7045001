"""Holds a request while authentication servers decide about it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from shlex import quote
from string import punctuation
from urllib.parse import quote as quote_url

from msgspec.structs import replace
from twisted.internet.defer import Deferred, TimeoutError, gatherResults

from ood.model.access.privacy import STRANGER
from ood.model.http.ports import HTTPS_PORT
from ood.model.http.rules import AuthCheck, AuthServer
from ood.net.health_probes import is_monitoring_request
from ood.proxy import limits
from ood.proxy.assets.subrequest import Subrequest
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.forward import Peer, client_key, keeps_forwarding_fields
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import RoutedRequest, apply_changes
from ood.proxy.core.rules.basicauth import without_credentials
from ood.proxy.core.rules.forward_auth import admitted, question_about, uris_of, without_fields
from ood.proxy.core.rules.forwarded import real_peer
from ood.proxy.core.rules.headers import Unshared
from ood.proxy.core.rules.networks import network_matcher
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.forwarding.exchange import Exchange
from ood.proxy.rules.private_apps import without_own_cookies

Admissions = dict[tuple[AuthCheck, bytes], bytes]
"""The fields of the answers that have admitted one request so far, by check and URI."""
STRANGERS_FIELDS = (
    b"User-Agent: Mozilla/5.0 (compatible; ood)\r\nAccept: text/html,*/*\r\n",
    b"User-Agent: ood-login-check\r\nAccept: */*\r\n",
)
"""Those of a browser and of a script: a server may refuse only one of them."""
STRANGER_SECONDS = 8.0
"""Timeout of a question about a stranger, shorter than that of a monitoring check."""


def authorize(
    context: ProxyContext,
    downstream: Downstream,
    routed: RoutedRequest,
    original: Request,
    *,
    admissions: Admissions,
    resume: Callable[[], None],
) -> RoutedRequest | Handler:
    """Return the request once it has passed its checks, or else the handler for the next one.

    :param resume: called when that handler has added to ``admissions``.
    """
    needed = [(check, uri) for check in routed.auth_checks for uri in uris_of(original.target)]
    missing = next((key for key in needed if key not in admissions), None)
    if missing is None:
        return admitted(routed, ((key[0], admissions[key]) for key in dict.fromkeys(needed)))

    def admit(fields: bytes) -> None:
        admissions[missing] = fields
        resume()

    question = _question(context, routed, original, *missing)
    return _PendingAuth(context, downstream, routed, question, admit)


def _question(
    context: ProxyContext, routed: RoutedRequest, original: Request, check: AuthCheck, uri: bytes
) -> RoutedRequest:
    peer, fields = routed.peer, without_own_cookies(original.fields)
    if keeps_forwarding_fields(original, peer):
        peer = real_peer(peer, fields, network_matcher(()))
    if routed.user:
        fields = without_credentials(fields)
    if is_monitoring_request(b"GET", b"", fields, None):  # a server may answer those with 200
        fields = without_fields(fields, (b"user-agent",))
    host = context.rules.forward_auth.host_of(routed.host_app or routed.app, original)
    return RoutedRequest(
        check.server.app,
        question_about(original.changed(fields=fields), check, host, uri),
        replace(peer, host=b"", prefix=b"", local=False),  # a CDN passes on a visitor's values
        asks_auth=True,
    )


async def ask_about_stranger(
    context: ProxyContext, server: AuthServer, host: str, path: str
) -> int:
    """Return a server's lowest status for visitors without credentials; 0 without a response."""
    asking = (_ask_as(context, server, host, path, fields) for fields in STRANGERS_FIELDS)
    statuses = await gatherResults([Deferred.fromCoroutine(each) for each in asking], True)
    return min((status for status in statuses if status), default=0)


async def _ask_as(
    context: ProxyContext, server: AuthServer, host: str, path: str, fields: bytes
) -> int:
    uri = quote_url(path, safe=punctuation).encode()
    visit = Request(b"GET", uri, 1, fields, host.encode(), True, 0, b"", True, 0)
    request = question_about(visit, AuthCheck(server, ()), host.encode(), uri)
    peer = Peer(STRANGER, 1, b"https", HTTPS_PORT)
    asking = Subrequest(context, RoutedRequest(server.app, request, peer, asks_auth=True), 0)
    with suppress(TimeoutError):
        answered = asking.send(lambda *given: Exchange(*given[:3]), request)
        await answered.addTimeout(STRANGER_SECONDS, context.clock)
    return 0 if asking.response is None else asking.response.status


class _AwaitedSubrequest(Subrequest):
    def drain(self) -> None:
        """Continue, because a visitor is waiting."""


class _PendingAuth(Handler):
    """Asks one server; the request's body is held back meanwhile."""

    def __init__(
        self,
        context: ProxyContext,
        downstream: Downstream,
        routed: RoutedRequest,
        question: RoutedRequest,
        admit: Callable[[bytes], None],
    ) -> None:
        self._context = context
        self._downstream = downstream
        self._routed = routed
        self._question = question
        self._admit = admit
        self._asking: Subrequest | None = None
        self._limits = {
            (question.app, b""): limits.AUTH_QUESTIONS_MAX,
            (question.app, client_key(question.peer.address)): limits.AUTH_QUESTIONS_PER_CLIENT_MAX,
        }

    def start(self) -> None:
        context, question = self._context, self._question
        if question.app in context.with_files:
            self._fail("serves static files")
        elif any(context.auth_questions[key] >= most for key, most in self._limits.items()):
            self._page(localreply.too_many_logins())
        else:
            context.auth_questions.update(self._limits.keys())
            self._downstream.touch(limits.AUTH_SECONDS)
            self._downstream.watch()
            self._asking = _AwaitedSubrequest(context, question, limits.AUTH_ANSWER_BYTES_MAX)
            answered = self._asking.send(lambda *given: Exchange(*given[:3]), question.request)
            _ = answered.addBoth(self._answered)

    def _answered(self, _: object) -> None:
        counts = self._context.auth_questions
        for key in self._limits:
            counts[key] -= 1
            if not counts[key]:
                del counts[key]
        asking, self._asking = self._asking, None
        if asking is None:
            return
        if asking.response is None:
            self._fail("is unavailable")
        elif asking.body is None:
            self._fail("sent a response that is incomplete or too large")
        elif 200 <= asking.response.status < 300:
            self._admit(asking.response.fields)
        else:
            self._refuse(asking.response, asking.body)

    def _refuse(self, response: Response, body: bytes) -> None:
        routed = replace(self._routed, changes=(Unshared(),))
        changes = self._context.https_policy.with_hsts(routed.host_app, routed).changes
        if routed.request.method == b"HEAD":
            response, body = response.changed(response.fields, length=0), b""
        self._downstream.reply(apply_changes(response, changes)[0], body, end=True)

    def client_failed(self) -> None:
        asking, self._asking = self._asking, None
        if asking is not None:
            asking.answered.cancel()

    def expired(self) -> None:
        self.client_failed()
        self._fail(f"did not respond within {limits.AUTH_SECONDS:g} s")

    def _fail(self, why: str) -> None:
        app = self._question.app
        hint = f"See its status: ood status {quote(app)}"
        self._page(localreply.unavailable(f"The authentication server {app} {why}", hint))

    def _page(self, page: LocalReply) -> None:
        self._downstream.page(self._context.rules.page_for(page, self._routed))
