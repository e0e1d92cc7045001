"""Applies HTTPS settings: answers some requests itself, and adds headers to responses."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

import msgspec

from ood.interfaces import ICertificates, ReservedRequests
from ood.model.access.privacy import LINK_TARGET
from ood.model.deployment.pushes import ADDRESS
from ood.model.document import App, Document, Settings
from ood.model.http.rules import header_key
from ood.proxy.core import localreply
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.route import REMEMBERED_HOSTS_MAX, normalise_host
from ood.proxy.core.routed import BodyFilter, RoutedRequest
from ood.proxy.listener import EntryPoint

ACME_PREFIX: Final = b"/.well-known/acme-challenge/"
"""Prefix of http-01 validations (RFC 8555 8.3)."""
WEBHOOK_PREFIX: Final = ADDRESS.encode()
"""Prefix of push webhooks."""
RESERVED_PREFIXES: Final = (ACME_PREFIX, WEBHOOK_PREFIX, LINK_TARGET)
HTTP_PORT = 80
HTTPS_PORT = 443

_TOKEN = re.compile(rb"[A-Za-z0-9_-]{1,200}")
_IPV4 = re.compile(r"[0-9.]+")


def validation_token(target: bytes) -> str | None:
    """Return the token from the path of an ACME http-01 challenge; None for other paths."""
    if not target.startswith(ACME_PREFIX):
        return None
    token = target[len(ACME_PREFIX) :]
    return token.decode("ascii") if _TOKEN.fullmatch(token) else None


def is_local(host: str) -> bool:
    """Whether a host is a localhost name or an IP address, and so has no trusted certificate."""
    if host == "localhost" or host.endswith(".localhost"):
        return True
    return host.startswith("[") or _IPV4.fullmatch(host) is not None


def https_location(request: Request, http_port: int, https_port: int) -> bytes:
    """Return the HTTPS URL of a request.

    A client that sent no port used port 80. If ood listens on another one, something forwards 80 to
    it, and so 443 to the HTTPS port.
    """
    host = (request.host or b"").lower()
    name = normalise_host(host).encode("latin-1")
    forwarded = http_port != HTTP_PORT and not host.rpartition(b":")[2].isdigit()
    port = b"" if https_port == HTTPS_PORT or forwarded else b":%d" % https_port
    target = b"/" if request.target == b"*" else request.target
    return b"https://" + name + port + target


_OWN_HSTS = re.compile(rb"(?i:(?:^|\n)strict-transport-security:)")


class HstsChange(msgspec.Struct, frozen=True):
    """Adds Strict-Transport-Security to a response, unless the app has set it.

    :ivar line: the field with its line end.
    """

    line: bytes

    def is_set_in(self, fields: Mapping[str, str]) -> bool:
        """Whether an app's own response headers include the field."""
        return any(header_key(name) == "strict-transport-security" for name in fields)

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        if _OWN_HSTS.search(response.fields):
            return response, None
        return response.changed(response.fields + self.line), None


class HttpsPolicy:
    """Applies the apps' HTTPS settings: redirects, HSTS, and answers to ACME challenges.

    :param https_port: 0 if nothing listens for HTTPS.
    :ivar unaffected: apps whose requests and answers stay unchanged, except for a CA's challenges.
    """

    def __init__(self, certificates: ICertificates, http_port: int, https_port: int) -> None:
        self._certificates = certificates
        self._ports = http_port, https_port
        self._apps: Mapping[str, App] = {}
        self._settings = Settings()
        self._redirecting: frozenset[str] = frozenset()
        self.unaffected: frozenset[str] = frozenset()
        self._hsts: dict[str, HstsChange] = {}
        self._redirect_cache: dict[bytes, bool] = {}
        self._unsubscribe = certificates.subscribe(self._refresh)

    def stop(self) -> None:
        """Unsubscribe from certificate changes."""
        self._unsubscribe()

    def converge(self, document: Document) -> None:
        self._apps = document.apps
        self._settings = document.settings
        self._hsts = {
            name: HstsChange(b"Strict-Transport-Security: max-age=%d\r\n" % app.hsts)
            for name, app in document.apps.items()
            if app.hsts
        }
        self._refresh()

    def _refresh(self) -> None:
        """Recompute which plain HTTP requests must not reach their app."""
        self._redirect_cache.clear()
        self._redirecting = frozenset(
            name
            for name, app in self._apps.items()
            if app.https == "only"
            or any(self._redirects(app, host) for host in app.hosts(name) if app.https != "off")
        )
        self.unaffected = frozenset(
            name
            for name, app in self._apps.items()
            if name not in self._redirecting and name not in self._hsts and app.tls != "passthrough"
        )

    def _redirects(self, app: App, host: str) -> bool:
        """Whether plain requests for ``host`` are redirected to HTTPS."""
        if app.https == "off" or is_local(host):
            return False
        if app.https == "only" or self._settings.is_tunnelled(host):
            return True
        if not self._ports[1]:
            return False
        if app.tls == "passthrough":
            return True  # it has certificates of its own
        found = self._certificates.find(host)
        # browsers don't trust certificates that ood has signed
        return found is not None and found.source != "self-signed"

    # For the dispatcher.

    def allows_handoff(self, app: str, target: bytes, entry: EntryPoint) -> bool:
        """Whether the HTTPS settings allow handing off a connection to ``app``."""
        if entry.app is not None:
            return True
        if self._settings.trusted_proxies_only:
            return False
        proxied = self._hsts if entry.scheme == b"https" else self._redirecting
        return app not in proxied and not target.startswith(RESERVED_PREFIXES)

    def reserved(self, app: str) -> ReservedRequests:
        """Return the requests that workers must send back on handed-off connections."""
        proxied = {"http": self._redirecting, "https": self._hsts}
        schemes = tuple(
            scheme
            for scheme, apps in proxied.items()
            if app in apps or self._settings.trusted_proxies_only
        )
        return ReservedRequests(schemes, tuple(each.decode() for each in RESERVED_PREFIXES))

    # For requests.

    def answer(
        self, app: str | None, request: Request, peer: Peer, entry: EntryPoint
    ) -> LocalReply | None:
        """Return an ACME token, a redirect or a refusal; None if the app gets the request."""
        if entry.scheme == b"https" and app is not None and self._apps[app].tls == "passthrough":
            return localreply.misdirected()
        if request.target.startswith(ACME_PREFIX):
            # also over HTTPS: where another server has port 80, it may send the CA here
            page = self.validate(request)
            if page is not None:
                return page
        if peer.scheme == b"https":
            return None
        if (
            app is None
            or app not in self._redirecting
            or not self._redirects_cached(app, request.host or b"")
        ):
            return None
        http_port, https_port = self._ports
        if self._settings.is_tunnelled(normalise_host(request.host or b"")):
            https_port = HTTPS_PORT
        if not (https_port or peer.from_proxy):
            return localreply.https_only()
        return localreply.redirect(
            308, https_location(request, http_port, https_port or HTTPS_PORT)
        )

    def validate(self, request: Request) -> LocalReply | None:
        """Answer a CA's http-01 validation; None for any other request."""
        token = validation_token(request.target)
        if token is None:
            return None
        found = self._certificates.token(normalise_host(request.host or b""), token)
        return None if found is None else localreply.key_authorization(found)

    def _redirects_cached(self, app: str, host: bytes) -> bool:
        cached = self._redirect_cache.get(host)
        if cached is None:
            if len(self._redirect_cache) >= REMEMBERED_HOSTS_MAX:
                self._redirect_cache.clear()
            cached = self._redirect_cache[host] = self._redirects(
                self._apps[app], normalise_host(host)
            )
        return cached

    def with_hsts(self, app: str, routed: RoutedRequest) -> RoutedRequest:
        """Return the request for ``app`` with the HTTPS fields for its response."""
        change = self._hsts.get(app)
        if change is None or routed.peer.scheme != b"https":
            return routed
        return msgspec.structs.replace(routed, changes=(*routed.changes, change))

    def page_with_hsts(self, app: str, page: LocalReply, peer: Peer) -> LocalReply:
        """As :meth:`with_hsts`, for a page of ood itself."""
        change = self._hsts.get(app)
        if change is None or peer.scheme != b"https" or change.is_set_in(page.own_fields):
            return page
        return msgspec.structs.replace(page, fields=page.fields + change.line)
