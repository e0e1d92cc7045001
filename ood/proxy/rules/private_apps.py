"""Keeps visitors out of a private app unless they have opened its link."""

from __future__ import annotations

import pwd
import re
from collections.abc import Iterator
from hmac import compare_digest

from msgspec.structs import replace

from ood.common.system import USER_PREFIX
from ood.model.access.effective import is_within
from ood.model.access.privacy import COOKIE_PREFIX, LINK_TARGET, cookie_for
from ood.model.access.route_changes import stripped_prefix
from ood.model.document import Document
from ood.net.socketowners import local_client_user
from ood.proxy.core import localreply
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.route import is_forwarded
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.core.rules.headers import Unshared

COOKIE_SECONDS = 365 * 86_400
"""An app without a login may stay private for good; browsers allow 400 days."""

_NO_REFERRER = b"Referrer-Policy: no-referrer\r\n"
_INVALID_LINK = LocalReply(
    403, "This link is not valid. Ask the administrator for a new one.", fields=_NO_REFERRER
)
_COOKIE_PREFIX = COOKIE_PREFIX.encode()
_COOKIES = re.compile(rb"(?im)^cookie:([^\r]*)\r\n")


class PrivateApps:
    """Answers private links, and checks the cookies that they set.

    :ivar gates: by app, the private apps whose cookies its visitors need.
    :ivar concerned: the private apps, their components, and the apps with routes to those.
    :ivar published: for each public app with a ``setupPath``, the response to its former link.
    """

    def __init__(self, document: Document) -> None:
        self._apps = apps = document.apps
        self.gates = {name: gates for name in apps if (gates := document.private_over(name))}
        self._cookies = {
            name: cookie_for(app.link_key).encode() for name, app in apps.items() if app.link_key
        }
        self._public_users = {app.user for name, app in apps.items() if name not in self.gates}
        self.concerned = frozenset(
            name
            for name, app in apps.items()
            if name in self.gates or any(route.app in self.gates for route in app.routes.values())
        )
        self.published = {
            name: localreply.redirect(303, app.setup_path.encode())
            for name, app in apps.items()
            if app.setup_path and name not in self.concerned
        }

    def answer_link(self, name: str, request: Request, peer: Peer) -> LocalReply | None:
        """Return the response to a private link; None for any other request."""
        if not request.target.startswith(LINK_TARGET):
            return None
        key = request.target.removeprefix(LINK_TARGET).partition(b"&")[0]
        cookie = cookie_for(key.decode("latin-1")).encode()
        for gate, path in self._entrances(name):
            if self._opens(gate, cookie):
                # With SameSite=Strict, a link on another site would lead to the refusal.
                line = b"Set-Cookie: %b; Path=/; Max-Age=%d; HttpOnly; SameSite=Lax%b\r\n"
                line %= (cookie, COOKIE_SECONDS, b"; Secure" if peer.scheme == b"https" else b"")
                page = localreply.redirect(303, path.encode())
                return replace(page, fields=page.fields + line + _NO_REFERRER)
        return _INVALID_LINK

    def _entrances(self, name: str) -> Iterator[tuple[str, str]]:
        """Yield each private app whose link works on the hosts of ``name``, and where it leads."""
        for gate in self.gates.get(name, ()):
            yield gate, self._apps[name].setup_path or "/"
        for prefix, route in self._apps[name].routes.items():
            for gate in self.gates.get(route.app, ()):
                path = stripped_prefix(prefix, route) + (self._apps[route.app].setup_path or "/")
                yield gate, path if is_within(path, prefix) else prefix

    def admit(self, name: str, routed: RoutedRequest, original: Request) -> RoutedRequest | None:
        """Return a request to a host of ``name`` without ood's cookies; None if it is refused."""
        gates = {*self.gates.get(name, ()), *self.gates.get(routed.app, ())}
        if routed.peer.local:  # as with passwords, a parent doesn't cover a component's own port
            gates -= {*self.gates.get(name, ())} - {name}
        cookies = _cookies_in(original.fields)
        for gate in gates:
            has_cookie = any(self._opens(gate, cookie) for cookie in cookies)
            if not (has_cookie or self._is_from_app(gate, original, routed.peer)):
                return None
        request = routed.request.changed(fields=without_own_cookies(routed.request.fields))
        changes = (*routed.changes, Unshared()) if gates else routed.changes
        return replace(routed, request=request, changes=changes)

    def _opens(self, gate: str, cookie: bytes) -> bool:
        return gate in self._cookies and compare_digest(self._cookies[gate], cookie)

    def _is_from_app(self, name: str, request: Request, peer: Peer) -> bool:
        """Whether the kernel confirms that the client has a user which ood made for the app.

        Any other user may also run a public app or a web server, and relay strangers' requests.
        """
        user = self._apps[name].user or ""
        if not user.startswith(USER_PREFIX) or user in self._public_users:
            return False
        if peer.sender or is_forwarded(request.fields):
            return False
        uid = local_client_user((peer.address, peer.port), peer.local_port)
        try:
            return uid is not None and uid == pwd.getpwnam(user).pw_uid
        except KeyError:  # the app runs on another server
            return False


def _cookies_in(fields: bytes) -> list[bytes]:
    return [cookie.strip() for line in _COOKIES.findall(fields) for cookie in line.split(b";")]


def without_own_cookies(fields: bytes) -> bytes:
    if _COOKIE_PREFIX not in fields:
        return fields
    kept = b"; ".join(each for each in _cookies_in(fields) if not each.startswith(_COOKIE_PREFIX))
    return _COOKIES.sub(b"", fields) + (b"Cookie: %b\r\n" % kept if kept else b"")
