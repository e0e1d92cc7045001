"""Authenticates all requests, and limits their size.

Every program on this machine, and every page in a browser on it, can reach a loopback port. So each
request must name the loopback interface as Host (which excludes DNS rebinding; a tunnel may change
the port), must not come from a page with another host or port (Origin), and must have the token
from the state directory, a named token, or a session of the web interface.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass
from io import BytesIO
from typing import Any

from twisted.web.resource import IResource
from twisted.web.server import Request
from zope.interface import implementer

from ood.api.access.authorizer import ASK, AppAuthorizer, insufficient_role_error
from ood.api.access.tokens import PREFIX, TokenStore
from ood.api.adminpage import RedirectToPage
from ood.api.browser import caller_of, check_session, identify_token_holder, session_cookie_of
from ood.api.responses import (
    BadRequestError,
    BodyTooLargeError,
    ErrorResource,
    ForbiddenError,
    NoRouteError,
    UnauthorizedError,
    WebRequest,
)
from ood.api.sessions import LimitedCaller, Sessions, SshCaller, digest_of
from ood.api.types import LOOPBACK
from ood.errors import OodError, Remedy
from ood.model.monitoring.actions import API, SSH, Actor

BODY_BYTES_MAX = 2 << 20
"""Longest body: ten thousand servers of the balancer, some 110 bytes each."""
BODY_DISCARDED_BYTES_MAX = 16 << 20
"""Size at which an oversized body causes the connection to be closed.

Below this, the excess is read and discarded, so that a client that sends before it reads gets the
413 response.
"""
FORM_TYPES = (b"multipart/form-data", b"application/x-www-form-urlencoded")
"""Media types of forms, which twisted.web would parse."""


class LimitedRequest(Request):
    """A request that keeps at most ``body_bytes_max`` of its body.

    :ivar too_large: whether the body was longer.
    """

    def __init__(self, channel: Any, queued: object = None) -> None:
        untyped: Any = super()
        untyped.__init__(channel, queued)
        self.body_bytes_max = BODY_BYTES_MAX
        self.too_large = False
        self._received_bytes = 0

    def gotLength(self, length: int | None) -> None:
        """Keep the body in memory: it is short, and a file could block."""
        self.content = BytesIO()
        self.too_large = length is not None and length > self.body_bytes_max

    def handleContentChunk(self, data: bytes) -> None:
        """Store a chunk of the body, or discard it if over the limit."""
        self._received_bytes += len(data)
        self.too_large = self.too_large or self._received_bytes > self.body_bytes_max
        if not self.too_large:
            assert self.content is not None
            self.content.write(data)
        elif self._received_bytes > BODY_DISCARDED_BYTES_MAX:
            channel: Any = self.channel
            channel.forceAbortClient()

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """Process the request without twisted.web's parser for forms."""
        kind = self.requestHeaders.getRawHeaders(b"content-type", [b""])[0]
        if kind.partition(b";")[0].strip().lower() in FORM_TYPES:
            self.requestHeaders.removeHeader(b"content-type")
        self._mark_working()
        untyped: Any = super()
        untyped.requestReceived(command, path, version)

    def _mark_working(self) -> None:
        channel: Any = self.channel
        working: set[object] = channel.site.working
        connection = channel.transport
        working.add(connection)
        _ = self.notifyFinish().addBoth(lambda _: working.discard(connection))


PROXY_HEADERS = ("forwarded", "x-forwarded-for", "x-real-ip", "via")
"""Header fields that proxies add."""
HOST_NAMES = (LOOPBACK, "localhost", "[::1]")
"""Names of the loopback interface in Host and Origin."""
_PORT = re.compile(r":[0-9]{1,5}\Z")
NOT_SERVED = frozenset({"certs", "errors", "routes", "vips"})
"""Routes of other software that clients of the balancer's routes may request, with the token in its
header. They don't exist here, and the error "wrong token" would be misleading.
"""


@dataclass(frozen=True)
class Mount:
    """A resource mounted next to the API's routes, such as ``/ui``, with its token policy.

    :ivar resource: handles everything below its path segment.
    :ivar token_header: alternative header for the token.
    :ivar checks_token: whether it checks tokens itself, with the responses that its clients know.
    :ivar is_open: whether local requests are currently allowed without a token.
    :ivar grant: admits the limited callers who have it.
    """

    resource: IResource
    token_header: str = ""
    checks_token: bool = False
    is_open: Callable[[], bool] = lambda: False
    grant: str | None = None


@implementer(IResource)
class BranchResource:
    """Base class for web resources that only route requests to children.

    It never renders anything itself: even ``/`` has a path segment, the empty one.
    """

    isLeaf = False

    def getChildWithDefault(self, path: bytes, request: WebRequest) -> IResource:
        raise NotImplementedError

    def putChild(self, path: bytes, child: IResource) -> None:
        raise ValueError(path, child)

    def render(self, request: WebRequest) -> bytes:
        raise AssertionError(request)


class AuthenticatingRoot(BranchResource):
    """The API's root resource, which checks each request's origin, credentials and size.

    :ivar inner: handles everything outside of mounts.
    :ivar mounts: additional resources by first path segment.
    :ivar public: paths that need no token.
    :ivar ssh_callers: the running commands of SSH keys, by the digest of their token.
    :param tls_hosts: valid values of Host in requests with TLS.
    """

    def __init__(
        self,
        inner: IResource,
        token: str,
        mounts: Mapping[str, Mount],
        public: frozenset[str],
        sessions: Sessions,
        *,
        tokens: TokenStore,
        gate: AppAuthorizer,
        tls_hosts: frozenset[str] = frozenset(),
    ) -> None:
        self.inner = inner
        self.mounts = mounts
        self.public = public
        self.ssh_callers: dict[bytes, SshCaller] = {}
        self._sessions = sessions
        self._tokens = tokens
        self._gate = gate
        self._tls_hosts = tls_hosts
        self._token = token.encode()

    def getChildWithDefault(self, path: bytes, request: WebRequest) -> IResource:
        """Return the resource for ``request``: a refusal, a mount or the API."""
        set_default_headers(request)
        mount = self.mounts.get(path.decode("utf-8", "replace"))
        try:
            check_encoding(request)
            self._check_host(request)
            if request.path.strip(b"/").partition(b"/")[0].decode() in NOT_SERVED:
                raise NoRouteError(f"there is no {request.path.decode()} here")
            if request.path == b"/" and "text/html" in (request.getHeader("accept") or ""):
                return RedirectToPage()
            if not self._has_session(request, mount):
                if self._needs_no_token(request, mount):
                    identify_token_holder(request)
                else:
                    self._check_token(request, mount.token_header if mount else "")
            check_body_size(request)
        except OodError as error:
            return ErrorResource(error)
        return self._resource_for(request, mount)

    def trusted_resource(self, path: bytes, request: WebRequest) -> IResource:
        """Return the resource for a request that needs no token, such as another machine's."""
        mount = self.mounts.get(path.decode("utf-8", "replace"))
        if mount is not None and mount.token_header:
            request.requestHeaders.setRawHeaders(mount.token_header, [self._token])
        return self._resource_for(request, mount)

    def _resource_for(self, request: WebRequest, mount: Mount | None) -> IResource:
        if mount is not None:
            who = caller_of(request)
            if isinstance(who, LimitedCaller) and mount.grant not in who.grants:
                return ErrorResource(insufficient_role_error(who))
            return mount.resource
        request.gate = self._gate  # for the router, of which a cluster has several
        # The inner routes match the whole path, so put the consumed segment back.
        request.postpath.insert(0, request.prepath.pop())
        return self.inner

    def _needs_no_token(self, request: WebRequest, mount: Mount | None) -> bool:
        """Whether the request needs no token."""
        if mount is not None and mount.checks_token:
            return True
        if mount is not None and mount.is_open() and is_local(request):
            return True
        return request.path.decode("utf-8") in self.public

    def _hosts(self, request: WebRequest) -> Set[str]:
        """Return the valid values of Host."""
        return self._tls_hosts if request.isSecure() else hosts_with_port(request, HOST_NAMES)

    def _check_host(self, request: WebRequest) -> None:
        allowed = self._hosts(request)
        hosts = request.requestHeaders.getRawHeaders("host", [])
        if len(hosts) != 1 or hosts[0].lower() not in allowed:
            raise ForbiddenError(
                "the request's Host header does not name this API",
                Remedy(
                    f"one of {', '.join(sorted(allowed))}; to serve it on a domain",
                    "ood help access",
                ),
            )
        scheme = "https" if request.isSecure() else "http"
        for origin in request.requestHeaders.getRawHeaders("origin", []):
            if origin.lower() not in {f"{scheme}://{name}" for name in allowed}:
                raise ForbiddenError(
                    "cross-site requests are not allowed",
                    "use ood's own web interface",
                )

    def _has_session(self, request: WebRequest, mount: Mount | None) -> bool:
        """Whether the request comes from a logged in web interface.

        Resources that check tokens themselves then get the token.

        :raises OodError: the request has a session cookie, but doesn't come from the page.
        """
        cookie = session_cookie_of(request)
        shows_token = request.getHeader("authorization") is not None
        if cookie is None or shows_token or not self._needs_credentials(request, mount):
            return False
        check_session(request, self._sessions, cookie)
        if mount is not None and mount.checks_token:
            request.requestHeaders.setRawHeaders(mount.token_header, [self._token])
        return True

    def _needs_credentials(self, request: WebRequest, mount: Mount | None) -> bool:
        """Whether the request still needs the token."""
        if mount is not None:
            return not mount.checks_token or bool(mount.token_header)
        return not self._needs_no_token(request, mount)

    def _admit_named_token(self, request: WebRequest, token: str) -> bool:
        """Record a named token's holder; return False for another kind of token.

        :raises UnauthorizedError: it is not valid.
        """
        if who := self._tokens.authenticate(token):
            request.who, request.actor = who, Actor(API, who.name)
            self._tokens.track_request(who.name, request)
        elif token.startswith(PREFIX):
            raise UnauthorizedError("the token is wrong, has expired or was revoked", ASK)
        return who is not None

    def _check_token(self, request: WebRequest, token_header: str) -> None:
        token = bearer_token(request)
        if not token and token_header:
            token = (request.getHeader(token_header) or "").strip()
        if hmac.compare_digest(token.encode("utf-8", "surrogateescape"), self._token):
            identify_token_holder(request)
            return
        if who := self.ssh_callers.get(digest_of(token)):
            request.who, request.actor = who, Actor(SSH, who.name)
            return
        if self._admit_named_token(request, token):
            return
        what = "the token is wrong" if token else "the request carries no token"
        raise UnauthorizedError(
            what, "send 'Authorization: Bearer TOKEN' with the token in the file api-token"
        )


def set_default_headers(request: WebRequest) -> None:
    """Set the caching and security headers that every API response carries."""
    request.setHeader("Server", "ood")
    request.setHeader("Cache-Control", "no-store")
    request.setHeader("X-Content-Type-Options", "nosniff")
    request.setHeader("Cross-Origin-Resource-Policy", "same-origin")


def check_body_size(request: WebRequest) -> None:
    """Reject a request whose body exceeded its size limit.

    :raises BodyTooLargeError: the body is too long.
    """
    if isinstance(request, LimitedRequest) and request.too_large:
        raise BodyTooLargeError(
            f"the request's body is longer than {request.body_bytes_max} bytes",
            "no valid request is that long",
        )


def check_encoding(request: WebRequest) -> None:
    """Check that a request's path and headers are valid UTF-8.

    :raises BadRequestError: path or headers aren't UTF-8.
    """
    try:
        for part in (*request.prepath, *request.postpath, request.path):
            part.decode("utf-8")
    except UnicodeDecodeError:
        raise BadRequestError("the path is not UTF-8") from None
    try:
        for _, values in request.requestHeaders.getAllRawHeaders():
            b"".join(values).decode("utf-8")
    except UnicodeDecodeError:
        raise BadRequestError("a header is not UTF-8") from None


def is_local(request: WebRequest) -> bool:
    """Whether a request comes from this machine, and to its loopback address.

    A proxy on this machine may forward requests from elsewhere.
    """
    address = getattr(request.getClientAddress(), "host", "")
    forwarded = any(request.getHeader(name) is not None for name in PROXY_HEADERS)
    local = address == "::1" or address.startswith("127.")
    return local and not forwarded and not request.isSecure()


def bearer_token(request: WebRequest) -> str:
    """Return the token in a request's ``Authorization: Bearer`` header, or an empty string."""
    scheme, _, token = (request.getHeader("authorization") or "").partition(" ")
    return token.strip() if scheme.lower() == "bearer" else ""


def hosts_with_port(request: WebRequest, names: Iterable[str]) -> set[str]:
    """Return ``names`` with the port of the request's Host, which a tunnel or NAT may change."""
    port = _PORT.search(request.getHeader("host") or "")
    return {name + (port[0] if port else "") for name in names}
