"""Renewal times, backoff after failures, order rate limits, and checks of new certificates.

Times are seconds since the epoch, because they are compared with those in certificates, and stored.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum

import msgspec

from ood.certs.core.plan import covers_name

REISSUE_SECONDS = 30 * 86400
"""Renew a certificate that is valid for less than this, or for a third of its lifetime."""
PANIC_SECONDS = 15 * 86400
"""A certificate valid for less than this, or for a sixth of its lifetime, is overdue."""
FAILURE_PAUSES_SECONDS = (60, 120, 120, 300, 600, 1200, 1200, 1800, 1800, 3600, 10_800, 21_600)
"""Pauses after consecutive failures, as in CertMagic; the last one repeats."""
REPEATED_PAUSES = 116
"""Number of times the last pause repeats: until about 30 days after the first failure."""
HOPELESS_PAUSE_SECONDS = 86_400
"""Pause once the repeats are used up: a hopeless name costs its CA one order a day."""
RETRY_AFTER_MAX_SECONDS = 8 * 86_400
"""Longest wait that a CA can request: rate limits of public CAs span a week."""
REFUSALS_MAX = 5
REFUSALS_WINDOW_SECONDS = 3600.0
"""Window in which Let's Encrypt allows ``REFUSALS_MAX`` failed validations of a name."""
REFUSAL_PAUSE_SECONDS = 1200.0
"""Shortest pause before a validation is repeated unchanged, which stays below that limit."""
ORDERS_MAX = 10
ORDERS_WINDOW_SECONDS = 10.0
"""Window in which ``ORDERS_MAX`` orders are allowed across all names, as in CertMagic."""
EARLY_LEAST_AGE_SECONDS = 6 * 3600
"""Minimum age for a renewal that the CA suggests, in case it always suggests one."""


class RenewalState(Enum):
    """The urgency of renewing a certificate: not due, due, or overdue (``PANIC``)."""

    VALID = "valid"
    REISSUE = "reissue"
    PANIC = "panic"


@dataclass(frozen=True)
class Validity:
    """A certificate's validity period, in seconds since the epoch."""

    start: float
    end: float


class RenewalWindow(msgspec.Struct, frozen=True):
    """The period in which the CA suggests renewing a certificate (RFC 9773).

    :ivar chosen: random time in the window.
    :ivar next_poll: when to fetch the window again.
    """

    start: float
    end: float
    chosen: float
    next_poll: float = msgspec.field(name="look")


def renewal_state(
    validity: Validity | None, now: float, window: RenewalWindow | None = None
) -> RenewalState:
    """Return how urgently a certificate needs renewal; ``validity`` is None without one."""
    if validity is None:
        return RenewalState.PANIC
    left, lifetime = validity.end - now, validity.end - validity.start
    if left <= min(PANIC_SECONDS, lifetime / 6):
        return RenewalState.PANIC
    if left <= min(REISSUE_SECONDS, lifetime / 3):
        return RenewalState.REISSUE
    if window is not None and _suggested(validity, window) <= now:
        return RenewalState.REISSUE
    return RenewalState.VALID


def _suggested(validity: Validity, window: RenewalWindow) -> float:
    return max(window.chosen, validity.start + EARLY_LEAST_AGE_SECONDS)


def renewal_time(validity: Validity, window: RenewalWindow | None = None) -> float:
    """Return when a valid certificate is due for renewal."""
    due = validity.end - min(REISSUE_SECONDS, (validity.end - validity.start) / 3)
    return due if window is None else min(due, _suggested(validity, window))


def backoff_seconds(failures: int, retry_after: float | None = None) -> float:
    """Return the delay before the next certificate order, after consecutive failures.

    :param retry_after: the delay that the CA asked for.
    """
    if failures > len(FAILURE_PAUSES_SECONDS) + REPEATED_PAUSES:
        pause = HOPELESS_PAUSE_SECONDS
    else:
        pause = FAILURE_PAUSES_SECONDS[min(failures, len(FAILURE_PAUSES_SECONDS)) - 1]
    return max(pause, min(retry_after or 0.0, RETRY_AFTER_MAX_SECONDS))


def next_allowed(refusals: Sequence[float], spare: int = 0) -> float:
    """Return when another validation may fail, and leave ``spare`` failures of the CA's limit."""
    allowed = REFUSALS_MAX - spare
    return refusals[-allowed] + REFUSALS_WINDOW_SECONDS if len(refusals) >= allowed else 0.0


class OrderRateLimit:
    """Limits the rate of certificate orders with a sliding window."""

    def __init__(self) -> None:
        self._slots: deque[float] = deque(maxlen=ORDERS_MAX)

    def reserve(self, now: float) -> float:
        """Reserve the next slot; return the seconds until then."""
        slot = now
        if len(self._slots) == ORDERS_MAX:
            slot = max(now, self._slots[0] + ORDERS_WINDOW_SECONDS)
        self._slots.append(slot)
        return slot - now


@dataclass(frozen=True)
class LeafInfo:
    """The host names, validity period and issuer of a leaf certificate.

    :ivar issuer: the issuer's name.
    :ivar ari_id: its id for renewal information (RFC 9773); empty if it can have none.
    """

    names: tuple[str, ...]
    validity: Validity
    issuer: str = ""
    ari_id: str = ""


def why_unfit(new: LeafInfo, wanted: Iterable[str], now: float) -> str:
    """Return why a certificate can't serve the ``wanted`` names now; empty if it can."""
    missing = [name for name in wanted if not covers_name(new.names, name)]
    if missing:
        return f"it is not valid for {', '.join(missing)}"
    if new.validity.end <= now:
        return "it has expired"
    return ""


def why_worse(old: LeafInfo | None, new: LeafInfo, now: float) -> str:
    """Return why the certificate ``new`` must not replace ``old``; empty if it may."""
    if old is None or old.validity.end <= now:
        return ""
    missing = [name for name in old.names if not covers_name(new.names, name)]
    if missing:
        return f"it is not valid for {', '.join(missing)}, unlike the current one"
    # A newer one may expire earlier: CAs shorten lifetimes, and a leaked key must be replaced.
    if new.validity.end < old.validity.end and new.validity.start <= old.validity.start:
        return "it is older than the current one"
    return ""
