"""Dispatches requests to the operations' handlers by method and path.

The routes are simple enough for a twisted.web resource; klein, which needs werkzeug, would cost
the service 5 MB of memory.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Any, NamedTuple, TypeAlias, TypeVar

from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.web.server import NOT_DONE_YET

from ood.api.browser import caller_of, check_role
from ood.api.client_queues import ClientQueues
from ood.api.operation import Operation, Role
from ood.api.responses import (
    InternalError,
    MethodNotAllowedError,
    NoRouteError,
    TooManyRequestsError,
    WebRequest,
    error_response,
    json_response,
)
from ood.api.sessions import READ_ONLY_REQUESTS_MAX, REQUESTS_MAX, LimitedCaller, SystemUser
from ood.api.streams import when_streaming
from ood.api.types import ONLY_APP_HEADER
from ood.common.atomic import FULL_ERRORS
from ood.common.leafresource import LeafResource
from ood.errors import OodError, UnavailableError
from ood.model.values.hostnames import parse_name

Handler: TypeAlias = Callable[..., Awaitable[object]]
"""Called with the request and the path's parameters. Returns a value to respond with as JSON, the
body as bytes, or None if the status is 204 or it has finished the response itself.
"""

T = TypeVar("T")

_log = Logger(namespace="ood.api")


class Route(NamedTuple):
    """Method and path of a request; ``{name}`` matches any one segment."""

    method: str
    path: str
    role: Role = Role.ADMIN
    status: int = 200
    costly: bool = False


class Router(LeafResource):
    """A web resource that checks the caller's role and routes requests by method and path.

    :param routes: operations or plain routes with their handlers; paths begin where the
    router is mounted.
    """

    def __init__(self, routes: Iterable[tuple[Operation | Route, Handler]]) -> None:
        self._routes = [
            (
                operation,
                tuple(operation.path.strip("/").split("/")),
                {"GET", "HEAD"} if operation.method == "GET" else {operation.method},
                handler,
            )
            for operation, handler in routes
        ]
        self._turns = ClientQueues("requests of this kind", REQUESTS_MAX)
        self._shared: defaultdict[str, DeferredLock] = defaultdict(DeferredLock)
        self._running: Counter[str] = Counter()

    def has_route(self, request: WebRequest) -> bool:
        with suppress(OodError):
            return bool(self._find(request))
        return False

    def render(self, request: WebRequest) -> bytes | int:
        try:
            operation, handler, parameters = self._find(request)
            check_role(request, operation.role)
        except OodError as error:
            return error_response(request, error)
        work = partial(_call, handler, request, parameters, operation)
        who = caller_of(request)
        if who.is_admin:
            return respond(request, work())
        if operation.costly:
            work = partial(self._in_turn, operation.path, request, work)
        return respond(request, self._counted(who.name, work))

    async def _counted(
        self, name: str, work: Callable[[], Awaitable[bytes | None]]
    ) -> bytes | None:
        """Limit the operations of all but administrators; they go on after a disconnection."""
        if self._running[name] >= REQUESTS_MAX:
            raise TooManyRequestsError(
                f"{name} has too many requests in progress", "try again in a minute"
            )
        if self._running.total() >= READ_ONLY_REQUESTS_MAX:
            raise TooManyRequestsError("too many requests are in progress", "try again in a minute")
        self._running[name] += 1
        try:
            return await work()
        finally:
            self._running -= Counter([name])

    async def _in_turn(
        self, path: str, request: WebRequest, work: Callable[[], Coroutine[Any, Any, bytes | None]]
    ) -> bytes | None:
        """Run a costly operation for one read-only user at a time, in round-robin order.

        A stream gives up its turn once it has sent its first part.
        """
        gone: list[Failure] = []
        _ = request.notifyFinish().addErrback(gone.append)
        async with self._turns.turn((path, caller_of(request).name)), self._shared[path]:
            if gone:
                return None
            over: Deferred[None] = Deferred()

            def give_up(result: T) -> T:
                if not over.called:
                    over.callback(None)
                return result

            _ = when_streaming(request).addCallback(give_up)
            working = Deferred.fromCoroutine(work())
            # A failed Deferred can't be awaited from one of its own callbacks.
            done: Deferred[bytes | None] = Deferred(lambda _: working.cancel())
            _ = working.chainDeferred(done).addBoth(give_up)
            await over
        return await done

    def _find(self, request: WebRequest) -> tuple[Operation | Route, Handler, Mapping[str, str]]:
        """Return the handler for ``request``; HEAD is treated like GET.

        :raises NoRouteError: the path doesn't exist.
        :raises MethodNotAllowedError: the path doesn't support this method.
        """
        segments = [part.decode("utf-8") for part in request.postpath] or [""]
        if len(segments) > 1 and not segments[-1]:
            segments.pop()  # ignore a trailing slash
        method = request.method.decode("ascii", "replace")
        allowed = set()
        for operation, pattern, methods, handler in self._routes:
            parameters = _matched(pattern, segments)
            if parameters is not None:
                if method in methods:
                    return operation, handler, parameters
                allowed |= methods
        path = request.path.decode("utf-8", "replace")
        if allowed:
            raise MethodNotAllowedError(f"{path} does not take {method}", tuple(sorted(allowed)))
        raise NoRouteError(f"there is no {path} here", "see /openapi.json")


def _matched(pattern: Sequence[str], segments: Sequence[str]) -> dict[str, str] | None:
    """Return the parameters if the ``segments`` of a path match ``pattern``, otherwise None."""
    if len(pattern) != len(segments):
        return None
    found: dict[str, str] = {}
    for expected, given in zip(pattern, segments, strict=True):
        if expected.startswith("{"):
            if not given:
                return None
            found[expected[1:-1]] = given
        elif expected != given:
            return None
    return found


async def _call(
    handler: Handler,
    request: WebRequest,
    parameters: Mapping[str, str],
    operation: Operation | Route,
) -> bytes | None:
    named, status = dict(parameters), operation.status
    with suppress(KeyError, ValueError):  # no app has an invalid name
        named["app"] = parse_name(named["app"])
    if isinstance(who := caller_of(request), LimitedCaller):
        await request.gate.admit(request, who, operation, named.get("app"))
    elif who.read_only:
        request.view = request.gate.read_only_view
    elif isinstance(who, SystemUser) and (only := request.getHeader(ONLY_APP_HEADER)):
        await request.gate.admit_deploy_user(request, who.login, operation, only)
    try:
        result = await handler(request, **named)
    except OodError as error:
        if "app" in named:
            error.name_app(named["app"])
        raise
    if status == HTTPStatus.NO_CONTENT:
        request.setResponseCode(status)
        return b""
    if result is None or isinstance(result, bytes):
        return result
    return json_response(request, status, result)


def _failed(failure: Failure, request: WebRequest) -> bytes | None:
    error = failure.value
    if isinstance(error, OSError) and error.errno in FULL_ERRORS:
        error = UnavailableError("the disk is full", "free some space, then try again", 0)
    if isinstance(error, OodError):
        return error_response(request, error)
    if isinstance(error, CancelledError):
        return None
    return report_bug(failure, request)


def report_bug(failure: Failure, request: WebRequest) -> bytes:
    """Log an unexpected failure in a handler, and return the body of a 500 response."""
    _log.failure("{path} failed", failure=failure, path=request.path)
    return error_response(
        request, InternalError("ood failed", "its log has the details; please report it")
    )


def respond(
    request: WebRequest,
    work: Coroutine[Any, Any, bytes | None],
    failed: Callable[[Failure, WebRequest], bytes | None] = _failed,
) -> int:
    """Send the body that ``work`` returns, unless the response was sent or the client is gone."""
    gone: list[Failure] = []
    _ = request.notifyFinish().addErrback(gone.append)

    def write(body: bytes | None) -> None:
        if body is None or request.finished or gone:
            return
        if request.method != b"HEAD":
            request.write(body)
        request.finish()

    _ = Deferred.fromCoroutine(work).addErrback(failed, request).addCallback(write)
    return NOT_DONE_YET
