"""Health of the proxy's and the balancer's servers, from checks and failed requests."""

from __future__ import annotations

from dataclasses import dataclass, replace

RISE_CHECKS = 2
"""Consecutive successful checks after which a server is used again: with one, an unstable server
would get requests half of the time.
"""


@dataclass(frozen=True)
class HealthState:
    """The health of an upstream or balancer server, from checks and failed requests.

    :ivar checked: result of the checks; None before the first one.
    :ivar streak: consecutive checks that contradict it.
    :ivar lost: consecutive failed requests.
    :ivar out_until: time until which the server is ejected because of failed requests.
    :ivar reason: why the last check or request failed; normally empty.
    :ivar needs_length: whether the server has refused a chunked request.
    """

    checked: bool | None = None
    streak: int = 0
    lost: int = 0
    out_until: float = 0.0
    reason: str = ""
    needs_length: bool = False

    @property
    def up(self) -> bool:
        """Whether the checks allow using the server; it is used until they fail."""
        return self.checked is not False

    @property
    def passed_last_check(self) -> bool:
        return self.up != bool(self.streak)

    def usable(self, now: float) -> bool:
        return self.up and now >= self.out_until

    def after_check(
        self, failure: str | None, fails_max: int, rise: int = RISE_CHECKS
    ) -> HealthState:
        """Return the health after a check.

        :param failure: why it failed; None if it didn't.
        :param fails_max: consecutive failed checks after which it gets no requests.
        :param rise: consecutive successful checks that bring it back.
        """
        good = failure is None
        reason = failure or ("" if not self.lost else self.reason)
        if self.checked is None:
            return replace(self, checked=good, streak=0, reason=reason)
        if good == self.checked:
            return replace(self, streak=0, reason=reason)
        needed = rise if good else fails_max
        if self.streak + 1 < needed:
            return replace(self, streak=self.streak + 1, reason=failure or self.reason)
        return replace(self, checked=good, streak=0, reason=reason)

    def after_failure(self, why: str, now: float, fails_max: int, seconds: float) -> HealthState:
        """Return the health after a failed request.

        :param fails_max: consecutive failures after which it gets no requests.
        :param seconds: duration of the ejection; the first failure afterwards renews it.
        """
        lost = self.lost + 1
        until = now + seconds if lost >= fails_max else self.out_until
        return replace(self, lost=lost, out_until=until, reason=why)

    def after_answer(self) -> HealthState:
        reason = self.reason if self.checked is False else ""
        return replace(self, lost=0, out_until=0.0, reason=reason)
