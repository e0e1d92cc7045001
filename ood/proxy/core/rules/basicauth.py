"""HTTP Basic authentication."""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from collections.abc import Mapping, Sequence

import msgspec

from ood.model.http.passwords import verify
from ood.model.http.path_variants import RuleScope
from ood.model.http.urlpath import UrlPath

VERDICTS_MAX = 4096
"""Maximum number of cached results, 100 bytes each: far more than active users."""
CREDENTIALS_BYTES_MAX = 1024
"""Longest name and password together."""

_AUTHORIZATION = re.compile(rb"\n(?i:authorization):([^\r\n]*)\r(?=\n)")
_BASIC = re.compile(rb"[ \t]*(?i:basic)[ \t]+([A-Za-z0-9+/]{1,2048}={0,2})[ \t]*")


class Credentials(msgspec.Struct, frozen=True):
    """A user name and password from HTTP Basic authentication."""

    user: str
    password: bytes


class PasswordCheck(msgspec.Struct, frozen=True):
    """A pending comparison of a password with a deliberately slow hash.

    :ivar stored: the hash.
    :ivar key: the result's key in the cache.
    """

    stored: str
    password: bytes
    key: bytes

    def verify(self) -> bool:
        """Check the password, which takes about 50 ms of CPU time."""
        return verify(self.stored, self.password)


def parse_credentials(fields: bytes) -> Credentials | None:
    """Return the credentials in a request's fields; None if there are none, or two."""
    found = _AUTHORIZATION.findall(b"\n" + fields)
    match = _BASIC.fullmatch(found[0]) if len(found) == 1 else None
    if match is None:
        return None
    try:
        plain = base64.b64decode(match[1], validate=True)
    except binascii.Error:
        return None
    user, colon, password = plain.partition(b":")
    if not colon or len(plain) > CREDENTIALS_BYTES_MAX:
        return None
    return Credentials(user.decode("utf-8", "replace"), password)


def without_credentials(fields: bytes) -> bytes:
    """Remove the Authorization header, which ood has checked, from a request's fields."""
    return _AUTHORIZATION.sub(b"", b"\n" + fields)[1:]


class PasswordCache:
    """Caches results of password checks.

    The keys are keyed digests, so the memory contains no passwords.

    :param secret: 32 random bytes of this process.
    """

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self._verdicts: dict[bytes, bool] = {}

    def key(self, stored: str, given: Credentials) -> bytes:
        """Return a result's key, which changes with the hash."""
        parts = (stored.encode(), given.user.encode("utf-8", "replace"), given.password)
        data = b"".join(len(part).to_bytes(4, "big") + part for part in parts)
        return hashlib.blake2b(data, key=self._secret, digest_size=16).digest()

    def find(self, key: bytes) -> bool | None:
        """Return a result; None if there is none yet."""
        verdict = self._verdicts.pop(key, None)
        if verdict is not None:
            self._verdicts[key] = verdict  # now the most recently used
        return verdict

    def remember(self, key: bytes, verdict: bool) -> None:
        """Store a result, replacing the least recently used one."""
        self._verdicts.pop(key, None)
        if len(self._verdicts) >= VERDICTS_MAX:
            del self._verdicts[next(iter(self._verdicts))]
        self._verdicts[key] = verdict


class BasicAuth:
    """An access rule that requires HTTP Basic authentication for some or all paths.

    :param users: the hash by user.
    :param paths: protected prefixes; empty: everything.
    """

    def __init__(self, users: Mapping[str, str], paths: Sequence[str]) -> None:
        self._users = dict(users)
        self._scopes = tuple(map(RuleScope, paths))
        # For unknown names, as expensive as the others, so that the duration doesn't reveal which
        # names exist.
        first = next(iter(self._users.values()))
        self._dummy_hash = first.rpartition("$")[0] + "$" + "A" * 43

    def protects(self, paths: Sequence[UrlPath]) -> bool:
        """Whether any of ``paths`` needs a password."""
        return not self._scopes or any(
            scope.may_cover(path.readings) for path in paths for scope in self._scopes
        )

    def check(self, given: Credentials, verdicts: PasswordCache) -> bool | PasswordCheck:
        """Return the cached verdict on ``given``, or the check that has to be run."""
        stored = self._users.get(given.user, self._dummy_hash)
        key = verdicts.key(stored, given)
        verdict = verdicts.find(key)
        return PasswordCheck(stored, given.password, key) if verdict is None else verdict
