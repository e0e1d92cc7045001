"""Second factors: one-time codes (TOTP, RFC 6238), and recovery codes."""

from __future__ import annotations

import base64
import hmac
import secrets
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from ood.api.sessions import digest_of

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.twofactor.totp import TOTP

KEY_BYTES = 20
"""Length of a key, as RFC 4226 recommends."""
HMAC_BLOCK_BYTES = 64
"""HMAC-SHA-1 pads a key with zeros to this length (RFC 2104)."""
DIGITS, STEP_SECONDS = 6, 30
"""With SHA-1, the parameters that every authenticator app supports."""
DRIFT_STEPS = 1
"""Accepted difference between the clocks, which includes the time for typing."""
WRONG_CODES_MAX = 10
"""Wrong codes in a row after which only a recovery code works; six digits can be guessed."""
RECOVERY_CODES = 10
RECOVERY_BYTES = 10
"""Random bytes of a recovery code: too many to guess, even from a fast hash."""


class UserInvitation(msgspec.Struct, frozen=True):
    """A pending invitation for a user to set up a password and a second factor.

    :ivar digest: hash of the secret in the invitation's link.
    :ivar expires: Unix time.
    """

    digest: bytes
    expires: float


class SecondFactor(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A user's two-factor authentication state: the TOTP key and recovery codes.

    :ivar recovery: digests of the unused recovery codes.
    :ivar used_step: the time step of the last accepted code; only later ones are valid.
    :ivar wrong: wrong codes since the last login.
    """

    key: bytes
    recovery: frozenset[bytes]
    used_step: int = 0
    wrong: int = 0

    @property
    def is_blocked(self) -> bool:
        return self.wrong >= WRONG_CODES_MAX

    def is_recovery_code(self, code: str) -> bool:
        return digest_of(_normalize(code)) in self.recovery

    def merged(self, other: SecondFactor, base: SecondFactor | None) -> SecondFactor:
        """Combine two servers' copies of ``base``: a code that either has seen counts."""
        common = base.wrong if base and base.key == self.key else min(self.wrong, other.wrong)
        return SecondFactor(
            self.key,
            self.recovery & other.recovery,
            max(self.used_step, other.used_step),
            max(self.wrong + other.wrong - common, 0),
        )

    def with_new_recovery_codes(self) -> tuple[SecondFactor, list[str]]:
        """Return the factor with other recovery codes, and those codes.

        Of two copies with the same key, cluster members of every version keep only the codes that
        both have. So the key gets another zero of padding, which changes no one-time code.
        """
        key = self.key + b"\0" if len(self.key) < HMAC_BLOCK_BYTES else self.key[:KEY_BYTES]
        factor, codes = new_factor(key)
        return replace(factor, used_step=self.used_step, wrong=self.wrong), codes

    def code_id(self, used: SecondFactor) -> str:
        """Identify the code for which :meth:`use` has returned ``used``, however it was typed."""
        code = b"".join(self.recovery - used.recovery).hex() or used.used_step
        return f"{self.key[:KEY_BYTES].hex()} {code}"

    def use(self, code: str, now: float) -> SecondFactor | None:
        """Return the factor with ``code`` used up; None if the code is refused."""
        code = _normalize(code)
        if self.is_recovery_code(code):
            return replace(self, recovery=self.recovery - {digest_of(code)}, wrong=0)
        if self.is_blocked:
            return None
        current, totp = int(now // STEP_SECONDS), _totp(self.key)
        for step in range(current - DRIFT_STEPS, current + DRIFT_STEPS + 1):
            expected = totp.generate(step * STEP_SECONDS)
            if step > self.used_step and hmac.compare_digest(expected, code.encode()):
                return replace(self, used_step=step, wrong=0)
        return None


def new_factor(key: bytes) -> tuple[SecondFactor, list[str]]:
    """Create a second factor for a TOTP key; return it with its new recovery codes."""
    codes = [secrets.token_bytes(RECOVERY_BYTES).hex("-", 2) for _ in range(RECOVERY_CODES)]
    return SecondFactor(key, frozenset(digest_of(_normalize(code)) for code in codes)), codes


def new_totp_key(user: str, domain: str) -> dict[str, object]:
    """Return a key for an authenticator app: as text, and as the rows of a QR code."""
    import segno  # noqa: PLC0415 - only invitations need it

    key = secrets.token_bytes(KEY_BYTES)
    code = segno.make_qr(_totp(key).get_provisioning_uri(user, domain))
    rows = ["".join(map(str, row)) for row in code.matrix_iter()]
    return {"key": base64.b32encode(key).decode(), "qr": rows}


def parse_totp_key(text: str) -> bytes:
    """Decode a base32 TOTP key.

    :raises ValueError: the text is not in the format of :func:`new_totp_key`.
    """
    key = base64.b32decode(text)
    if len(key) != KEY_BYTES:
        raise ValueError("the key has the wrong length")
    return key


def _normalize(code: str) -> str:
    return "".join(code.lower().replace("-", "").split())


def _totp(key: bytes) -> TOTP:
    from cryptography.hazmat.primitives import hashes  # noqa: PLC0415 - large, and seldom needed
    from cryptography.hazmat.primitives.twofactor.totp import TOTP  # noqa: PLC0415

    return TOTP(key, DIGITS, hashes.SHA1(), STEP_SECONDS)  # noqa: S303 - sound in an HMAC
