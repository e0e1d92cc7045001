"""``/ui/``: the web interface's files, login and logout.

The files are public; their data comes from the API, which requires a session.
"""

from __future__ import annotations

import gzip
import hashlib
import os
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from urllib.parse import parse_qsl

import msgspec
from twisted.python.failure import Failure

from ood.api.browser import login_source, session_cookie_of, set_cookie
from ood.api.responses import (
    MethodNotAllowedError,
    NoRouteError,
    UnauthorizedError,
    WebRequest,
    error_response,
    json_response,
)
from ood.api.router import respond
from ood.api.sessions import Sessions, SessionSecrets
from ood.api.settingslayout import settings_layout
from ood.api.types import UI_PATH
from ood.api.users import UserStore
from ood.common.html_report import FILES, report_template
from ood.common.leafresource import LeafResource
from ood.errors import OodError, Remedy

TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".ico": "image/x-icon",
    ".json": "application/json",
    ".webmanifest": "application/manifest+json",
    ".woff2": "font/woff2",
}
"""Media types by file suffix; other files aren't served."""
COMPRESSED_LESS = 0.9
"""Maximum ratio of compressed to original size for which the compressed form is kept."""


@dataclass(frozen=True)
class Asset:
    """A static file of the web interface, held in memory and ready to serve.

    :ivar media_type: the file's media type.
    :ivar etag: changes with the content.
    :ivar compressed: its content as gzip; None if that saves little.
    """

    media_type: str
    content: bytes
    compressed: bytes | None
    etag: str


def make_asset(content: bytes, suffix: str) -> Asset:
    """Build an :class:`Asset` from a file's content, with its ETag and gzipped form."""
    smaller = gzip.compress(content, 9, mtime=0)
    worth = len(smaller) <= COMPRESSED_LESS * len(content)
    etag = f'W/"{hashlib.sha256(content).hexdigest()[:20]}"'
    return Asset(TYPES[suffix], content, smaller if worth else None, etag)


class Assets:
    """Loads the web interface's static files from a directory; caches them until they change."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._known: dict[str, tuple[tuple[int, int], Asset]] = {}

    def find(self, name: str) -> Asset | None:
        """Return the file ``name``, such as ``js/page.js``; None if there is none."""
        parts = name.split("/")
        if any(part.startswith(".") or not part for part in parts) or "\0" in name:
            return None
        path = self._directory.joinpath(*parts)
        if path.suffix not in TYPES or not os.path.isfile(path):  # also if the name is too long
            return None
        status = path.stat()
        stamp = (status.st_mtime_ns, status.st_size)
        known = self._known.get(name)
        if known is None or known[0] != stamp:
            known = self._known[name] = (stamp, make_asset(path.read_bytes(), path.suffix))
        return known[1]


INDEX = "index.html"
LAYOUT = "settings.json"
"""Generated from the declarations of the settings."""
REPORT = "report.json"
"""The template of reports."""
POLICY = "; ".join(
    (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "connect-src 'self'",
        "img-src 'self'",
        "form-action 'self'",
        "frame-ancestors 'none'",
        "base-uri 'none'",
    )
)
"""Content Security Policy: same-origin resources only, and no inline scripts or styles."""


class AdminPage(LeafResource):
    """The resource at ``/ui``, which serves the web interface's files, login and logout."""

    def __init__(self, sessions: Sessions, users: UserStore) -> None:
        self._sessions = sessions
        self._users = users
        self._assets = Assets(FILES)

    def render(self, request: WebRequest) -> bytes | int:
        request.setHeader("Content-Security-Policy", POLICY)
        request.setHeader("Referrer-Policy", "no-referrer")
        request.setHeader("Cross-Origin-Opener-Policy", "same-origin")
        name = b"/".join(request.postpath).decode("utf-8")
        try:
            return self._answer(request, name)
        except OodError as error:
            return error_response(request, error)

    def _answer(self, request: WebRequest, name: str) -> bytes | int:
        reading = request.method in {b"GET", b"HEAD"}
        if name in {"login", "logout"} and request.method == b"POST":
            return self._log_in(request) if name == "login" else self._log_out(request)
        if name == "logout":
            raise MethodNotAllowedError(f"{UI_PATH}logout takes POST", ("POST",))
        if name == "login" and reading:
            return self._follow_link(request)
        if not reading:
            raise MethodNotAllowedError(f"{UI_PATH}{name} is read-only", ("GET", "HEAD"))
        if not name and not request.path.endswith(b"/"):
            return _redirect(request, UI_PATH)
        asset = self._find(name or INDEX)
        if asset is None:
            raise NoRouteError(f"there is no {UI_PATH}{name}", f"the web interface is at {UI_PATH}")
        return _serve(request, asset)

    def _find(self, name: str) -> Asset | None:
        if name == REPORT:
            return _report()
        return _layout() if name == LAYOUT else self._assets.find(name)

    def _follow_link(self, request: WebRequest) -> bytes:
        """Exchange a link's code for a session; without a code, show the login form."""
        code = next(iter(request.args.get(b"code", [])), b"").decode("utf-8", "replace")
        if not code or request.method == b"HEAD":
            return _redirect(request, UI_PATH)
        login = self._sessions.use_code(code)
        if login is None:
            return _redirect(request, f"{UI_PATH}#expired")
        return self._redirect_with_session(request, login)

    def _log_in(self, request: WebRequest) -> bytes | int:
        """Handle a login from the form, or from the page's script, which gets a JSON response."""
        fields = form_fields(request)
        code, token, name = (fields.get(field, "") for field in ("code", "token", "user"))
        if name.strip():
            return respond(request, self._log_in_by_name(request, name.strip(), token))
        login = self._sessions.use_code(code) if code else self._sessions.use_token(token.strip())
        what = "the code is wrong, has been used or has expired" if code else "the token is wrong"
        return self._logged_in(request, login, what)

    async def _log_in_by_name(self, request: WebRequest, name: str, password: str) -> bytes:
        gone: list[Failure] = []
        _ = request.notifyFinish().addErrback(gone.append)
        user = await self._users.check(name, password, login_source(request))
        login = self._sessions.begin(user) if user and not gone else None
        return self._logged_in(request, login, "the name or the password is wrong")

    def _logged_in(self, request: WebRequest, login: SessionSecrets | None, refused: str) -> bytes:
        """Respond to a login; ``refused`` says why it failed."""
        form = "text/html" in (request.getHeader("accept") or "")
        if login is None and form:
            return _redirect(request, f"{UI_PATH}#refused")
        if login is None:
            raise UnauthorizedError(refused, Remedy("create a new link", "ood web"))
        if form:
            return self._redirect_with_session(request, login)
        set_cookie(request, login.cookie)
        return json_response(request, 200, {"key": login.key})

    def _redirect_with_session(self, request: WebRequest, login: SessionSecrets) -> bytes:
        set_cookie(request, login.cookie)
        return _redirect(request, f"{UI_PATH}#key={login.key}")

    def _log_out(self, request: WebRequest) -> bytes:
        cookie = session_cookie_of(request)
        if cookie is not None:
            self._sessions.end(cookie)
        set_cookie(request, "")
        request.setResponseCode(204)
        return b""


@cache
def _layout() -> Asset:
    return make_asset(settings_layout(), ".json")


@cache
def _report() -> Asset:
    return make_asset(msgspec.json.encode(report_template()), ".json")


def form_fields(request: WebRequest) -> dict[str, str]:
    """Parse a request's URL-encoded form body."""
    return dict(parse_qsl(request.content.read().decode("ascii", "replace")))


def _redirect(request: WebRequest, target: str) -> bytes:
    request.setResponseCode(303)
    request.setHeader("Location", target)
    return b""


def _serve(request: WebRequest, asset: Asset) -> bytes:
    page = asset.media_type.startswith("text/html")
    request.setHeader("Content-Type", asset.media_type)
    if page:
        request.setHeader("Cache-Control", "no-store")
    else:
        request.setHeader("Cache-Control", "no-cache")
        request.setHeader("ETag", asset.etag)
    request.setHeader("Vary", "Accept-Encoding")
    if not page and asset.etag in (request.getHeader("if-none-match") or ""):
        request.setResponseCode(304)
        return b""
    body = asset.content
    if asset.compressed is not None and "gzip" in (request.getHeader("accept-encoding") or ""):
        request.setHeader("Content-Encoding", "gzip")
        body = asset.compressed
    request.setHeader("Content-Length", str(len(body)))
    return b"" if request.method == b"HEAD" else body


class RedirectToPage(LeafResource):
    """Redirects browsers from ``/`` to the web interface."""

    def render(self, request: WebRequest) -> bytes:
        return _redirect(request, UI_PATH)
