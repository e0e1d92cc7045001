"""Authenticates requests from the web interface by session rather than by token.

Besides the two secrets of :mod:`ood.api.sessions`, a request has to show that it comes from the
page's own scripts: by a header that no form and no foreign page can send, and by the browser's own
metadata.
"""

from __future__ import annotations

from urllib.parse import quote, unquote

from twisted.internet.address import IPv4Address
from twisted.logger import Logger

from ood.api.access.authorizer import insufficient_role_error
from ood.api.operation import Role
from ood.api.responses import ForbiddenError, UnauthorizedError, WebRequest
from ood.api.sessions import TOKEN_HOLDER, Caller, LimitedCaller, Sessions, SystemUser
from ood.api.types import (
    KEY_HEADER,
    KEY_HEADER_ALIAS,
    KEY_QUERY,
    PAGE_HEADER,
    PAGE_NAME,
    PREFIX,
    USER_HEADER,
)
from ood.errors import Remedy
from ood.model.monitoring.actions import (
    ACTOR_HEADER,
    API,
    APPLY_HEADER,
    CHANNELS,
    COMMAND,
    PAGE,
    Actor,
)
from ood.model.settings_history import CHANGE_ID
from ood.net.socketowners import connected_user

EVENTS_PATH = f"{PREFIX}/events".encode()
"""Read with EventSource, which can't send additional headers, so its key is in the query."""
CREDENTIALS_PATH = f"{PREFIX}/credentials/"
"""Below this path, even read-only users change their own login. It is rate-limited like logins."""
SAFE_METHODS = (b"GET", b"HEAD")
PUBLIC_COOKIE = "__Host-ood"
"""With this prefix, browsers let no other host set the cookie, not even a sibling subdomain."""
LOGIN_LENGTH_MAX = 100
"""Longest name of a system user, with that of a machine."""


_log = Logger(namespace="ood.api")


def is_public(request: WebRequest) -> bool:
    """Whether a request arrived on the listener for the public domain."""
    return getattr(request, "is_public", False)


def is_from_page(request: WebRequest) -> bool:
    """Whether a request was authenticated by a session rather than a token."""
    actor = actor_of(request)
    return actor is not None and actor.via == PAGE


def login_source(request: WebRequest) -> str:
    """Return the system user who has opened a request's connection, or else its address."""
    if is_public(request):
        return request.getHeader("x-real-ip") or ""  # the proxy processes always replace it
    peer, own = request.getClientAddress(), request.getHost()
    if isinstance(peer, IPv4Address) and isinstance(own, IPv4Address):
        user = connected_user((peer.host, peer.port), (own.host, own.port))
        if user is not None:
            return f"user ID {user}"
    return str(getattr(peer, "host", "this server"))


def cookie_name(request: WebRequest) -> str:
    """Return the session cookie's name. It includes the port that the browser uses, because other
    ports may belong to other ood instances, or to tunnels to them.
    """
    if is_public(request):
        return PUBLIC_COOKIE
    port = (request.getHeader("host") or "").rpartition(":")[2]
    return f"ood-{port if port.isascii() and port.isdigit() else 0}"


def session_cookie_of(request: WebRequest) -> str | None:
    value: bytes | None = request.getCookie(cookie_name(request).encode())
    return None if value is None else value.decode("utf-8", "replace")


def session_key_of(request: WebRequest) -> str:
    """Return the session key in a request's headers, or an empty string."""
    return request.getHeader(KEY_HEADER) or request.getHeader(KEY_HEADER_ALIAS) or ""


def set_cookie(request: WebRequest, value: str) -> None:
    """Set the session's cookie, or delete it with an empty value."""
    secure = "; Secure" if request.isSecure() else ""
    end = "" if value else "; Max-Age=0"
    text = f"{cookie_name(request)}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{end}"
    request.responseHeaders.addRawHeader("Set-Cookie", text)


def check_session(request: WebRequest, sessions: Sessions, cookie: str) -> None:
    """Check that ``request`` comes from a logged-in page, and record its user.

    :raises OodError: the session is invalid, or a read-only user attempts a change.
    """
    _check_source(request)
    key = session_key_of(request)
    if request.path == EVENTS_PATH and request.method in SAFE_METHODS and not key:
        key = next(iter(request.args.get(KEY_QUERY.encode(), [])), b"").decode("utf-8", "replace")
    elif request.getHeader(PAGE_HEADER) != PAGE_NAME:
        raise ForbiddenError(
            "the request does not come from ood's web interface",
            f"with a session, send {PAGE_HEADER}: {PAGE_NAME}",
        )
    who = sessions.authenticate(cookie, key, public=is_public(request))
    if who is None:
        raise UnauthorizedError(
            "the session has expired, or belongs to an earlier run of ood",
            Remedy("log in", "ood web"),
        )
    request.who = who
    request.actor = Actor(PAGE, who.login if isinstance(who, SystemUser) else who.name)
    sessions.track_request(cookie, request)
    is_own_login = request.path.startswith(CREDENTIALS_PATH.encode())
    if request.method not in SAFE_METHODS and not is_own_login:
        check_role(request, Role.DEVELOPER)
    if who.name and request.method not in SAFE_METHODS:
        _log.info(
            "{user}: {method} {path}",
            user=who.name,
            method=request.method.decode("ascii", "replace"),
            path=request.path.decode("utf-8", "replace"),
        )


def identify_token_holder(request: WebRequest) -> None:
    """Attribute a request without a session to the system user in its header, if any.

    The name is recorded in the history of actions, and grants nothing.
    """
    login = unquote(request.getHeader(USER_HEADER) or "")[:LOGIN_LENGTH_MAX]
    if login and login.isprintable():
        request.who, request.actor = SystemUser(login=login), Actor(COMMAND, login)
    else:
        request.actor = Actor(API)


def actor_of(request: WebRequest) -> Actor | None:
    """Return a request's sender for the history of actions; None if it is a cluster member."""
    actor: Actor | None = getattr(request, "actor", None)
    return actor


def origin_of(request: WebRequest) -> Actor | None:
    """Return a request's sender, even if a cluster member has passed it on; None if unknown."""
    via, _, name = (request.getHeader(ACTOR_HEADER) or "").partition(":")
    return actor_of(request) or (Actor(via, unquote(name)) if via in CHANNELS else None)


def apply_of(request: WebRequest) -> str:
    """Return the ID of the apply that an administrator's request belongs to; empty if none."""
    apply: str = request.getHeader(APPLY_HEADER) or ""
    return apply if CHANGE_ID.fullmatch(apply) and caller_of(request).is_admin else ""


def caller_of(request: WebRequest) -> Caller:
    """Return the session's user, or the token holder if the request has no session."""
    who: Caller = getattr(request, "who", TOKEN_HOLDER)
    return who


def check_role(request: WebRequest, role: Role) -> None:
    """Check that the request's user has a role.

    :raises ForbiddenError: the user lacks the role.
    """
    who = caller_of(request)
    if isinstance(who, LimitedCaller) and role > (Role.VIEWER if who.read_only else Role.DEVELOPER):
        raise insufficient_role_error(who)
    if who.read_only and role > Role.VIEWER:
        raise ForbiddenError(
            f"{who.name} has read-only access, which doesn't allow this",
            Remedy(
                "to make them an administrator",
                f"ood user add {quote(who.name)} --whole-server --read-write --keep-password",
            ),
        )


def _check_source(request: WebRequest) -> None:
    """Check the browser-supplied headers that describe a request's origin."""
    fetch_site = request.getHeader("sec-fetch-site")
    unsafe = request.method not in SAFE_METHODS
    if (fetch_site or "same-origin") != "same-origin":
        raise ForbiddenError("cross-site requests are not allowed", "use ood's own web interface")
    if unsafe and fetch_site is None and request.getHeader("origin") is None:
        raise ForbiddenError("the request has no Origin header", "use a browser that sends Origin")
