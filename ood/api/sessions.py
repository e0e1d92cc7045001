"""Sessions of the web interface.

A session needs two secrets in different places. The cookie is inaccessible to scripts, but a
browser sends it to every port of this host, including apps. The key is inaccessible to other ports:
the page keeps it in its own origin's storage and sends it in a header.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from dataclasses import dataclass, field

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.api.responses import TooManyRequestsError, WebRequest
from ood.api.streams import abort_response
from ood.errors import Fault, InvalidError

SECRET_BYTES = 32
"""Random bytes of a code, a cookie and a key."""
CODE_SECONDS = 60
"""Lifetime of a login link."""
CODES_MAX = 16
"""Maximum number of links; a new one replaces the oldest."""
IDLE_SECONDS = 12 * 3600
"""Idle timeout of a session: a working day."""
SESSIONS_MAX = 64
"""Maximum number of sessions of each user; a new one replaces the one that was idle longest."""
REQUESTS_MAX = 24
"""Maximum number of a user's requests in progress: a browser makes six at a time."""
READ_ONLY_REQUESTS_MAX = 96
"""The same for all but administrators together, so that these still get streams and connections."""


@dataclass(frozen=True)
class SessionSecrets:
    """A session's two secrets, issued to a browser at login."""

    cookie: str
    key: str


class Caller(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The authenticated user or token behind an API request.

    :ivar name: empty for a login with the token, or a link made with it.
    :ivar read_only: whether they may not change anything.
    :ivar apps: in responses, the apps that they are limited to; absent if they aren't limited.
    :ivar shell: true for a developer who may run commands and reach files; otherwise absent.
    """

    name: str = ""
    read_only: bool = False
    apps: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    shell: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def is_admin(self) -> bool:
        return not (self.read_only or isinstance(self, LimitedCaller))


class LimitedCaller(Caller, frozen=True, kw_only=True):
    """A user or token with the viewer or developer role for certain apps only.

    :ivar grants: see :mod:`ood.model.access.grants`.
    """

    grants: tuple[str, ...]


class SshCaller(LimitedCaller, frozen=True, kw_only=True):
    """The ``ood`` command that the service has started for an SSH key."""


def limited_caller(
    name: str, grants: tuple[str, ...], read_only: bool, shell: bool
) -> LimitedCaller:
    return LimitedCaller(
        name=name, read_only=read_only, grants=grants, shell=shell or msgspec.UNSET
    )


def check_shell(shell: bool, *, is_developer: bool) -> bool:
    """Return ``shell``, provided that the role can have it.

    :raises InvalidError: it can't.
    """
    if shell and not is_developer:
        raise InvalidError(
            [Fault("shell", "needs the developer role", "write access to certain apps")]
        )
    return shell


class SystemUser(Caller, frozen=True, kw_only=True):
    """An API caller identified by Unix login: a user of ``ood`` or of its login link."""

    login: str


TOKEN_HOLDER = Caller()
"""A client with the token, which has full access."""


@dataclass
class _Session:
    key: str
    used: float
    who: Caller
    public: bool
    requests: set[WebRequest] = field(default_factory=set)


def _same(given: str, expected: str) -> bool:
    return hmac.compare_digest(given.encode("utf-8", "replace"), expected.encode())


def digest_of(secret: str) -> bytes:
    """Hash a secret, so that lookup timing reveals nothing about it."""
    return hashlib.sha256(secret.encode("utf-8", "replace")).digest()


class Sessions:
    """The web interface's login sessions and single-use login codes, kept in memory.

    :param token: the API's token, which also allows a login.
    """

    def __init__(self, clock: IReactorTime, token: str) -> None:
        self._now = clock.seconds
        self._token = token
        self._codes: dict[bytes, tuple[float, Caller]] = {}
        self._sessions: dict[bytes, _Session] = {}

    def __len__(self) -> int:
        return len(self._sessions)

    def make_code(self, who: Caller = TOKEN_HOLDER) -> str:
        """Return a code that allows one browser to log in, once, as the user who asks for it."""
        self._codes = {code: held for code, held in self._codes.items() if held[0] > self._now()}
        while len(self._codes) >= CODES_MAX:
            del self._codes[next(iter(self._codes))]
        code = secrets.token_urlsafe(SECRET_BYTES)
        self._codes[digest_of(code)] = self._now() + CODE_SECONDS, who
        return code

    def use_code(self, code: str) -> SessionSecrets | None:
        """Log in with a code; return None if it is wrong, used or expired."""
        held = self._codes.pop(digest_of(code), None)
        return self.begin(held[1]) if held is not None and held[0] > self._now() else None

    def use_token(self, token: str) -> SessionSecrets | None:
        """Log in with the API's token; return None if it is wrong."""
        return self.begin(TOKEN_HOLDER) if _same(token, self._token) else None

    def authenticate(self, cookie: str, key: str, *, public: bool = False) -> Caller | None:
        """Return the user of the session that matches both secrets, if any, and record activity."""
        self._forget_idle()
        session = self._sessions.get(digest_of(cookie))
        if session is None or session.public != public or not _same(key, session.key):
            return None
        session.used = self._now()
        return session.who

    def track_request(self, cookie: str, request: WebRequest) -> None:
        """Tie a request to its session: it counts as use, and doesn't outlast the session.

        :raises TooManyRequestsError: its user has too many in progress.
        """
        session = self._sessions[digest_of(cookie)]
        who, sessions = session.who, self._sessions.values()
        own = sum(len(other.requests) for other in sessions if other.who.name == who.name)
        read_only = sum(len(other.requests) for other in sessions if other.who.read_only)
        if (who.name and own >= REQUESTS_MAX) or (
            who.read_only and read_only >= READ_ONLY_REQUESTS_MAX
        ):
            whose = f"{who.name} has" if own >= REQUESTS_MAX else "read-only users have"
            raise TooManyRequestsError(
                f"{whose} too many requests in progress", "close some browser tabs"
            )

        def ended(_result: object) -> None:
            session.requests.discard(request)
            session.used = self._now()

        session.requests.add(request)
        _ = request.notifyFinish().addBoth(ended)

    def end(self, cookie: str) -> None:
        self._end(digest_of(cookie))

    def end_all_of(self, name: str, answering: WebRequest = None, *, keep: str = "") -> None:
        """Log a user out everywhere.

        :param answering: the request that asks for it, which still gets its response.
        :param keep: the cookie of a session that goes on.
        """
        self._codes = {code: held for code, held in self._codes.items() if held[1].name != name}
        for digest in self._of(name):
            if digest != digest_of(keep):
                self._end(digest, answering)

    def _of(self, name: str) -> list[bytes]:
        return [digest for digest, session in self._sessions.items() if session.who.name == name]

    def _end(self, digest: bytes, answering: WebRequest = None) -> None:
        session = self._sessions.pop(digest, None)
        for request in () if session is None else session.requests - {answering}:
            abort_response(request)

    def begin(self, who: Caller, *, public: bool = False) -> SessionSecrets:
        """Create a session for an authenticated user.

        :param public: whether it is valid only on the public domain, or only elsewhere.
        """
        self._forget_idle()
        if len(own := self._of(who.name)) >= SESSIONS_MAX:
            self._end(min(own, key=lambda digest: self._last_use(self._sessions[digest])))
        made = SessionSecrets(
            secrets.token_urlsafe(SECRET_BYTES), secrets.token_urlsafe(SECRET_BYTES)
        )
        self._sessions[digest_of(made.cookie)] = _Session(made.key, self._now(), who, public)
        return made

    def _last_use(self, session: _Session) -> float:
        return self._now() if session.requests else session.used

    def _forget_idle(self) -> None:
        oldest = self._now() - IDLE_SECONDS
        for digest, session in tuple(self._sessions.items()):
            if self._last_use(session) <= oldest:
                self._end(digest)
