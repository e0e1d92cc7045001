"""Decides which requests are retried after their worker has died."""

from __future__ import annotations

from ood.proxy.core.heads import Request

POISONED_MAX = 256
"""Maximum number of remembered requests; the oldest is dropped first."""

_REPEATABLE = frozenset((b"GET", b"HEAD", b"OPTIONS", b"TRACE", b"PUT", b"DELETE"))
_Key = tuple[str, bytes, bytes]


class RetryPolicy:
    """Decides whether a request may be retried after its worker has died.

    It remembers requests after which two workers died in a row.

    Such a request is probably the cause, so it isn't retried: each recurrence then kills one
    worker, not two. A response shows that it was harmless or that the app was fixed, and the
    request is forgotten.

    :ivar poisoned: those requests, oldest first.
    """

    __slots__ = ("poisoned",)

    def __init__(self) -> None:
        self.poisoned: dict[_Key, None] = {}

    def may_retry(self, app: str, request: Request) -> bool:
        """Whether a request that a worker has received completely may be sent to another."""
        harmless = not request.length and request.method in _REPEATABLE
        return harmless and _key(app, request) not in self.poisoned

    def mark_poisoned(self, app: str, request: Request) -> None:
        """Record that the second worker died, too."""
        key = _key(app, request)
        self.poisoned.pop(key, None)
        self.poisoned[key] = None
        if len(self.poisoned) > POISONED_MAX:
            del self.poisoned[next(iter(self.poisoned))]

    def answered(self, app: str, request: Request) -> None:
        self.poisoned.pop(_key(app, request), None)


def _key(app: str, request: Request) -> _Key:
    return app, request.method, request.target
