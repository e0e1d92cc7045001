"""A visitor whose requests a function answers."""

from __future__ import annotations

from twisted.internet.defer import maybeDeferred

from ood.procmon.verification.visitor import PageVisitor


def visitors(clock, answer):
    """Return a factory of visitors; ``answer(address, cookies, seconds)`` may return a Deferred."""

    class Scripted(PageVisitor):
        async def _ask(self, address, cookies, deadline, accept):
            return await maybeDeferred(answer, address, cookies, deadline - clock.seconds())

    return lambda name, app, connect=None: Scripted(None, clock, name, app, connect)
