"""Stores and applies the L4 services of an installation."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.balancer.interfaces import IBalancer, ILayer4Admin, StepFailure
from ood.balancer.report import DrainingServer, describe_step
from ood.common.background import deferred
from ood.errors import ConflictError, InvalidError
from ood.model.services import ANY_FORWARDER, FORWARDERS, Service

SHOWN_FAILURES = 5
"""Number of reasons to include in an error message; the log has all of them."""


@implementer(ILayer4Admin)
class Layer4Admin:
    """Changes the load balancer's services: stores and applies a change, or does neither.

    :param balancer: applies the changes.
    :param stored: returns the stored services.
    :param commit: stores services.
    """

    def __init__(
        self,
        balancer: IBalancer,
        stored: Callable[[], tuple[Service, ...]],
        commit: Callable[[tuple[Service, ...]], Awaitable[None]],
    ) -> None:
        self._balancer = balancer
        self._stored = stored
        self._commit = commit

    def services(self) -> tuple[Service, ...]:
        return self._stored()

    def with_default_forwarders(self, service: Service) -> Service:
        """Return ``service`` with a forwarding method for each server that has none.

        The other servers' method is preferred, then a relay, which needs no setup on the server.
        The first one that an engine supports is used.
        """
        completed = service
        given = dict.fromkeys(server.forwarder for server in service.servers)
        others = (forwarder for forwarder in given if forwarder in FORWARDERS)
        for forwarder in (*others, "r", "m") if ANY_FORWARDER in given else ():
            completed = service.with_forwarder(forwarder)
            with suppress(InvalidError):
                self._balancer.check([completed])
                break
        return completed

    @deferred
    async def replace(self, services: tuple[Service, ...]) -> None:
        """Store and apply the services; if they can't be applied, they aren't stored either."""
        before = self._stored()
        existing = set(before)
        # Earlier problems must not prevent changes of other services.
        self._balancer.check([service for service in services if service not in existing])
        known = {failure.step for failure in self._balancer.failures}
        await self._commit(services)
        failures = await self._balancer.configure(services)
        # Earlier failures aren't caused by this change, and must not prevent it.
        fresh = [failure for failure in failures if failure.step not in known]
        if fresh:
            await self._commit(before)
            await self._balancer.configure(before)
            raise ConflictError(f"nothing was changed: {_reasons(fresh)}")

    def statistics(self) -> Deferred[dict[str, dict[str, object]]]:
        return self._balancer.statistics()

    def draining(self) -> Deferred[list[DrainingServer]]:
        return self._balancer.draining()


def _reasons(failures: list[StepFailure]) -> str:
    shown = [f"{describe_step(step)}: {reason}" for step, reason in failures[:SHOWN_FAILURES]]
    if len(failures) > SHOWN_FAILURES:
        shown.append(f"and {len(failures) - SHOWN_FAILURES} more")
    return "; ".join(shown)
