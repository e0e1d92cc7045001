"""Decides which requests are repeated after their worker has died."""

from __future__ import annotations

from ood.proxy.core.heads import Request

DEADLY_MAX = 256
"""Maximum number of remembered requests; the oldest is dropped first."""

_REPEATABLE = frozenset((b"GET", b"HEAD", b"OPTIONS", b"TRACE", b"PUT", b"DELETE"))
_Key = tuple[str, bytes, bytes]


class RetryPolicy:
    """Remembers requests after which two workers died in a row.

    Such a request is probably the cause, so it isn't retried: each repetition then kills one
    worker, not two. A response shows that it was harmless or that the app was fixed, and the
    request is forgotten.

    :ivar deadly: those requests.
    """

    __slots__ = ("deadly",)

    def __init__(self) -> None:
        self.deadly: dict[_Key, None] = {}

    def may(self, app: str, request: Request) -> bool:
        """Whether a request that a worker has received completely may be sent to another."""
        harmless = not request.length and request.method in _REPEATABLE
        return harmless and _key(app, request) not in self.deadly

    def ended_two(self, app: str, request: Request) -> None:
        """Record that the second worker died, too."""
        key = _key(app, request)
        self.deadly.pop(key, None)
        self.deadly[key] = None
        if len(self.deadly) > DEADLY_MAX:
            del self.deadly[next(iter(self.deadly))]

    def answered(self, app: str, request: Request) -> None:
        self.deadly.pop(_key(app, request), None)


def _key(app: str, request: Request) -> _Key:
    return app, request.method, request.target
