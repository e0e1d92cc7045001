"""Named API tokens, which are limited to some apps. ``tokens.json`` has only their hashes."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from pathlib import Path
from shlex import quote

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.api.access.peers import AccountPeers, NoPeers
from ood.api.responses import WebRequest
from ood.api.sessions import SECRET_BYTES, LimitedCaller, digest_of
from ood.api.streams import abort_response
from ood.common.atomic import replace_file
from ood.common.clock import wall_time
from ood.errors import ConflictError, LossyRemedy, NotFoundError, Remedy, StartupError

PREFIX = "ood_"
"""Begins each token, so that people and secret scanners recognize it."""
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")
TOKENS_MAX = 1000
"""Several for each app of a large server."""


class StoredToken(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An API token's record in ``tokens.json``: its hash, access and lifetime.

    :ivar digest: SHA-256, which is enough for a random secret.
    """

    digest: bytes
    grants: tuple[str, ...]
    read_only: bool
    created: datetime
    expires: datetime | None

    @property
    def fingerprint(self) -> bytes:
        return self.digest

    def same_as(self, other: StoredToken | None) -> bool:
        return self == other

    def merged(self, other: StoredToken, base: StoredToken | None) -> StoredToken:
        """Return ``other`` if it has changed since ``base``, else this."""
        return self if other == base else other


class TokenStore:
    """Creates, stores, revokes and authenticates named API tokens.

    :param path: None disables persistence.
    :ivar stored: the tokens by name, including those that have expired.
    :raises StartupError: the file can't be read.
    """

    def __init__(
        self, path: Path | None, clock: IReactorTime, now: Callable[[], datetime] = wall_time
    ) -> None:
        self._path, self._clock, self._now = path, clock, now
        self.peers: AccountPeers = NoPeers()
        self._requests: dict[WebRequest, str] = {}
        self.stored: Mapping[str, StoredToken] = {}
        if path is not None and path.exists():
            try:
                self.stored = msgspec.json.decode(path.read_bytes(), type=dict[str, StoredToken])  # noqa: TID251 - ood's own record
            except (OSError, msgspec.MsgspecError) as error:
                raise StartupError(
                    f"can't read the API tokens {path}: {error}",
                    (
                        "fix the file",
                        LossyRemedy(
                            "or remove it, which revokes all tokens", f"rm {quote(str(path))}"
                        ),
                    ),
                ) from None

    def add(self, name: str, grants: tuple[str, ...], read_only: bool, seconds: int | None) -> str:
        """Create a token; return its secret.

        :raises ConflictError: the name is taken, or there are too many.
        """
        if name in self.stored:
            revoke = LossyRemedy("or lock out its users", f"ood token revoke {quote(name)}")
            raise ConflictError(f"the token {name} already exists", ("choose another name", revoke))
        if len(self.stored) >= TOKENS_MAX:
            raise ConflictError(
                f"there are already {TOKENS_MAX} tokens", Remedy("see", "ood token list")
            )
        secret, now = PREFIX + secrets.token_urlsafe(SECRET_BYTES), self._now()
        token = StoredToken(
            digest=digest_of(secret),
            grants=grants,
            read_only=read_only,
            created=now,
            expires=None if seconds is None else now + timedelta(seconds=seconds),
        )
        self.replace_all({**self.stored, name: token})
        return secret

    def revoke(self, name: str) -> None:
        """Delete a token, and abort its open requests.

        :raises NotFoundError: there is no such token.
        """
        if name not in self.stored:
            raise NotFoundError(f"there is no token {name}", Remedy("see", "ood token list"))
        self.replace_all({other: token for other, token in self.stored.items() if other != name})

    def replace_all(self, tokens: Mapping[str, StoredToken]) -> None:
        """Store these tokens, and abort the open requests of all others."""
        if self._path is not None:
            replace_file(self._path, msgspec.json.format(msgspec.json.encode(tokens), indent=2))
        before, self.stored = self.stored, tokens
        for request, name in list(self._requests.items()):
            if tokens.get(name) != before.get(name):
                abort_response(request)

    def has_expired(self, token: StoredToken) -> bool:
        return token.expires is not None and token.expires <= self._now()

    def authenticate(self, secret: str) -> LimitedCaller | None:
        """Return a token's holder; None if it is wrong, revoked or expired."""
        digest = digest_of(secret)
        for name, token in self.stored.items():
            if token.digest == digest and not self.has_expired(token):
                return LimitedCaller(name=name, read_only=token.read_only, grants=token.grants)
        return None

    def track_request(self, name: str, request: WebRequest) -> None:
        """Register a request to be aborted when its token expires or is revoked."""
        self._requests[request] = name
        _ = request.notifyFinish().addBoth(lambda _: self._requests.pop(request))
        if expires := self.stored[name].expires:
            left = max((expires - self._now()).total_seconds(), 0)
            expiry = self._clock.callLater(left, abort_response, request)
            _ = request.notifyFinish().addBoth(
                lambda _: expiry.cancel() if expiry.active() else None
            )
