"""Sessions of the web page.

A session needs two secrets in different places. The cookie is inaccessible to scripts, but a
browser sends it to every port of this host, including apps. The key is inaccessible to other ports:
the page keeps it in its own origin's storage and sends it in a header.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from dataclasses import dataclass

import msgspec
from twisted.internet.interfaces import IReactorTime

SECRET_BYTES = 32
"""Random bytes of a code, a cookie and a key."""
CODE_SECONDS = 60
"""Lifetime of a login link."""
CODES_MAX = 16
"""Maximum number of links; a new one replaces the oldest."""
IDLE_SECONDS = 12 * 3600
"""Idle timeout of a session: a working day."""
SESSIONS_MAX = 64
"""Maximum number of sessions; a new one replaces the one that was idle longest."""


@dataclass(frozen=True)
class LogIn:
    """A session's two secrets, issued to a browser at login."""

    cookie: str
    key: str


class Who(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A session's user.

    :ivar name: empty for a login with the token, or a link made with it.
    :ivar read_only: whether they may not change anything.
    """

    name: str = ""
    read_only: bool = False


TOKEN_HOLDER = Who()
"""A client with the token, which has all rights."""


@dataclass
class _Session:
    key: str
    used: float
    who: Who


def _same(given: str, expected: str) -> bool:
    return hmac.compare_digest(given.encode("utf-8", "replace"), expected.encode())


def _digest(secret: str) -> bytes:
    """Hash a secret, so that lookup timing reveals nothing about it."""
    return hashlib.sha256(secret.encode("utf-8", "replace")).digest()


class Sessions:
    """All sessions and login links of this run of the service.

    :param token: the API's token, which also allows a login.
    """

    def __init__(self, clock: IReactorTime, token: str) -> None:
        self._now = clock.seconds
        self._token = token
        self._codes: dict[bytes, float] = {}
        self._sessions: dict[bytes, _Session] = {}

    def __len__(self) -> int:
        return len(self._sessions)

    def make_code(self) -> str:
        """Return a code that allows one browser to log in, once."""
        self._codes = {code: end for code, end in self._codes.items() if end > self._now()}
        while len(self._codes) >= CODES_MAX:
            del self._codes[next(iter(self._codes))]
        code = secrets.token_urlsafe(SECRET_BYTES)
        self._codes[_digest(code)] = self._now() + CODE_SECONDS
        return code

    def use_code(self, code: str) -> LogIn | None:
        """Log in with a code; return None if it is wrong, used or expired."""
        end = self._codes.pop(_digest(code), None)
        return self.begin(TOKEN_HOLDER) if end is not None and end > self._now() else None

    def use_token(self, token: str) -> LogIn | None:
        """Log in with the API's token; return None if it is wrong."""
        return self.begin(TOKEN_HOLDER) if _same(token, self._token) else None

    def authenticate(self, cookie: str, key: str) -> Who | None:
        """Return the user of the session that matches both secrets, if any, and record activity."""
        self._forget_idle()
        session = self._sessions.get(_digest(cookie))
        if session is None or not _same(key, session.key):
            return None
        session.used = self._now()
        return session.who

    def touch(self, cookie: str) -> bool:
        """Record activity of a session; return whether it still exists."""
        self._forget_idle()
        session = self._sessions.get(_digest(cookie))
        if session is not None:
            session.used = self._now()
        return session is not None

    def end(self, cookie: str) -> None:
        self._sessions.pop(_digest(cookie), None)

    def end_all_of(self, name: str) -> None:
        """Log a user out everywhere."""
        for digest in [one for one, held in self._sessions.items() if held.who.name == name]:
            del self._sessions[digest]

    def begin(self, who: Who) -> LogIn:
        """Create a session for an authenticated user."""
        self._forget_idle()
        while len(self._sessions) >= SESSIONS_MAX:
            del self._sessions[min(self._sessions, key=lambda one: self._sessions[one].used)]
        made = LogIn(secrets.token_urlsafe(SECRET_BYTES), secrets.token_urlsafe(SECRET_BYTES))
        self._sessions[_digest(made.cookie)] = _Session(made.key, self._now(), who)
        return made

    def _forget_idle(self) -> None:
        oldest = self._now() - IDLE_SECONDS
        for digest in [one for one, held in self._sessions.items() if held.used <= oldest]:
            del self._sessions[digest]
