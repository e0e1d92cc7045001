"""Tokens with which machines join a cluster, and the members' records of them.

A token is a single word for the user to copy. It contains a secret, its expiry, and a hash of both
with the public key of the cluster's CA. The joining machine derives its certificate's key from the
secret; members know that key's pin and accept no other. The hash lets the machine recognize the CA,
so a man in the middle can't impersonate the cluster.

``invitations/PIN`` exists while a machine may join with the key of this pin.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone

import msgspec
from cryptography.hazmat.primitives.asymmetric import ed25519

from ood.cluster.membership.identity import MemberIdentity, public_key_pin
from ood.common.clock import to_rfc3339, wall_time
from ood.errors import Fault, InvalidError
from ood.interfaces import IReplicatedStore

SECRET_BYTES = 16
"""128 bits can't be guessed."""
HASH_BYTES = 16
"""128 bits prevent finding a CA with the same hash."""
END_BYTES = 3
"""The expiry in whole hours since 1970, which lasts until the year 3883."""
HOUR_SECONDS = 3600
INVITATIONS = "invitations/"
LIFETIME = timedelta(hours=24)


@dataclass(frozen=True)
class JoinToken:
    """The single-use secret with which a machine joins a cluster and verifies its CA.

    :ivar ends: time of expiry.
    :ivar check: the hash that identifies the cluster's CA.
    """

    secret: bytes = field(repr=False)
    ends: datetime
    check: bytes

    @classmethod
    def make(cls, authority_pin: str, ends: datetime) -> JoinToken:
        """Return a new token for the cluster whose CA has this pin; it expires on the hour."""
        hours = -(-int(ends.timestamp()) // HOUR_SECONDS)
        secret = secrets.token_bytes(SECRET_BYTES)
        return cls(secret, _time(hours), _check(secret, hours, authority_pin))

    @classmethod
    def parse(cls, text: str) -> JoinToken:
        """Parse a user's input.

        :raises InvalidError: the text is not a token.
        """
        word = "".join(text.split()).upper()
        try:
            content = base64.b32decode(word)
        except (binascii.Error, ValueError):
            content = b""
        if len(content) != SECRET_BYTES + END_BYTES + HASH_BYTES:
            whole = "the complete token, as the cluster printed it"
            raise InvalidError([Fault("token", "is not a complete token", whole)])
        secret, rest = content[:SECRET_BYTES], content[SECRET_BYTES:]
        hours = int.from_bytes(rest[:END_BYTES], "big")
        return cls(secret, _time(hours), rest[END_BYTES:])

    def __str__(self) -> str:
        end = _hours(self.ends).to_bytes(END_BYTES, "big")
        return base64.b32encode(self.secret + end + self.check).decode().lower()

    def matches_authority(self, authority_pin: str) -> bool:
        """Whether the token was copied correctly and is for the CA with this pin."""
        expected = _check(self.secret, _hours(self.ends), authority_pin)
        return secrets.compare_digest(expected, self.check)

    def key(self) -> ed25519.Ed25519PrivateKey:
        """Return the key that proves possession of this token."""
        seed = hashlib.sha256(b"ood cluster join\0" + self.secret).digest()
        return ed25519.Ed25519PrivateKey.from_private_bytes(seed)

    @property
    def pin(self) -> str:
        """The pin of the token's key; the pin alone doesn't allow a machine to join."""
        return public_key_pin(self.key().public_key())


def _hours(moment: datetime) -> int:
    return int(moment.timestamp()) // HOUR_SECONDS


def _time(hours: int) -> datetime:
    return datetime(1970, 1, 1, tzinfo=timezone.utc) + timedelta(hours=hours)


def _check(secret: bytes, hours: int, authority_pin: str) -> bytes:
    content = secret + hours.to_bytes(END_BYTES, "big") + bytes.fromhex(authority_pin)
    return hashlib.sha256(content).digest()[:HASH_BYTES]


class OpenInvitation(msgspec.Struct, frozen=True):
    """The cluster's record of a join token that hasn't been used yet.

    :ivar ends: time of expiry: RFC 3339 in UTC.
    """

    ends: str


class Invitations:
    """Issues, tracks and consumes the tokens with which machines join the cluster."""

    def __init__(self, shared: IReplicatedStore, identity: MemberIdentity) -> None:
        self._shared = shared
        self._identity = identity
        self._known: dict[str, OpenInvitation] = {}

    def follow(self) -> Callable[[], None]:
        """Watch the cluster's invitations; return a function that stops watching."""
        return self._shared.watch(INVITATIONS, self._changed)

    def is_open(self, pin: str) -> bool:
        """Whether a machine with this key may join."""
        found = self._known.get(pin)
        return found is not None and self._is_valid(found)

    async def invite(self) -> JoinToken:
        """Return a new token for one machine; ``str(token)`` is for the user.

        :raises UnavailableError: there is no quorum.
        """
        authority_pin = public_key_pin(self._identity.authority.public_key())
        token = JoinToken.make(authority_pin, wall_time() + LIFETIME)
        ended = {pin: None for pin, one in self._known.items() if not self._is_valid(one)}
        await self._put({**ended, token.pin: OpenInvitation(to_rfc3339(token.ends))})
        return token

    async def consume(self, pin: str) -> OpenInvitation | None:
        """Consume an invitation and return it; None if it is invalid.

        Only one machine at a time may do so.
        """
        values = await self._shared.read(f"{INVITATIONS}{pin}")
        found = _read(values).get(pin)
        if found is None or not self._is_valid(found):
            return None
        await self._put({pin: None})
        return found

    async def restore(self, pin: str, invitation: OpenInvitation) -> None:
        """Restore an invitation after a failed attempt to join."""
        await self._put({pin: invitation})

    async def _put(self, changes: Mapping[str, OpenInvitation | None]) -> None:
        await self._shared.put(
            {
                f"{INVITATIONS}{pin}": None if one is None else msgspec.json.encode(one)
                for pin, one in changes.items()
            }
        )

    def _is_valid(self, invitation: OpenInvitation) -> bool:
        return to_rfc3339(wall_time()) < invitation.ends

    def _changed(self, values: Mapping[str, bytes | None]) -> None:
        for key in values:
            self._known.pop(key.removeprefix(INVITATIONS), None)
        self._known.update(_read(values))


def _read(values: Mapping[str, bytes | None]) -> dict[str, OpenInvitation]:
    return {
        key.removeprefix(INVITATIONS): msgspec.json.decode(value, type=OpenInvitation)  # noqa: TID251 - ood's own record
        for key, value in values.items()
        if value is not None
    }
