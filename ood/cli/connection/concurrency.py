"""Sends requests side by side, so that neither the command nor the service waits for the other."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from twisted.internet.defer import Deferred, FirstError, gatherResults

T = TypeVar("T")
U = TypeVar("U")

REQUESTS_AT_ONCE = 4
"""Through SSH, each takes a session, and sshd allows ten."""


async def for_each(items: Sequence[T], ask: Callable[[T], Awaitable[U]]) -> list[U]:
    """Return the result of ``ask`` for each item, in their order, or raise its first error."""
    waiting, results = enumerate(items), dict[int, U]()

    async def work() -> None:
        for position, item in waiting:
            results[position] = await ask(item)

    workers = [Deferred.fromCoroutine(work()) for _ in range(REQUESTS_AT_ONCE)]
    try:
        await gatherResults(workers, consumeErrors=True)
    except FirstError as error:
        error.subFailure.raiseException()
    return [results[position] for position in range(len(items))]
