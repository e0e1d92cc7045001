"""The ``@operation`` decorator, and the base class of handlers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from enum import Enum, IntEnum, auto
from functools import cached_property
from typing import Any, Protocol, TypeVar

from twisted.internet.defer import Deferred

from ood.api import outcomes
from ood.api.requests import FLAG, QueryParameter, RequestBody, read_query
from ood.api.responses import WebRequest
from ood.api.streams import ResponseStream
from ood.api.types import PREFIX
from ood.errors import UnavailableError
from ood.model.monitoring.actions import RollbackTarget

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])


class Role(IntEnum):
    """Roles of clients; a higher role includes the lower ones."""

    ANYBODY = 0
    """Without a token: responses reveal nothing about this server."""
    VIEWER = 1
    """Users with read-only access: responses contain no settings, which may include passwords."""
    DEVELOPER = 2
    """May also deploy and run code as an app, and so read its secrets; only in its sandbox."""
    ADMIN = 3


class Scope(Enum):
    """Whether users and tokens that are limited to some apps may use an operation."""

    SERVER = auto()
    """Refused: the operation concerns the server, or isn't known to keep apps apart."""
    APP = auto()
    """Allowed if the caller has access to the path's ``{app}``."""
    CALLER = auto()
    """Allowed: it concerns the caller, or has lists that :mod:`ood.api.access.view` filters."""


class RunsOn(Enum):
    """Specifies which member of a cluster carries out an API operation."""

    THIS = auto()
    """The receiving machine: the operation concerns that machine's own state."""
    ANY = auto()
    """The receiving machine: the operation concerns only what the machines share."""
    ALL = auto()
    """The receiving machine, which involves the others."""
    NEW_APP = auto()
    """A machine that the new app's setting ``machines`` names; by default the receiving machine."""
    APP = auto()
    """A machine that runs the app."""
    DATA = auto()
    """A machine that runs the app, and has its components and databases, if there is one."""
    DATA_OR_ANY = auto()
    """Like :attr:`DATA` while that responds, otherwise the receiving machine."""
    DESTINATION = auto()
    """The machine that the body names as ``machine``."""
    DATABASE = auto()
    """The machine with the app's database in the path's ``{engine}``."""


STEPS = QueryParameter(
    "steps",
    FLAG,
    "Respond with one JSON object per line: steps, then the result or an error.",
    False,
)
"""Makes a stream of a response that is a single object by default."""

SelectApps = Callable[[str, Mapping[str, Any]], Sequence[object]]
"""``apps(app, body)`` returns the apps that a request concerns; the body is unchecked."""


@dataclass(frozen=True)
class ActionTemplate:
    """Describes how an API operation is recorded in the history of actions.

    :ivar text: a format string with parameters of the path and keys of the body, never a secret
        one. By default, the first clause of the operation's summary.
    :ivar outcome: derives the action's outcome from a successful response.
    :ivar loads_data: whether errors may quote data, which read-only users must not see.
    :ivar app_key: the body's key with the app that the line belongs to, instead of the path's.
    :ivar target: derives a rollback's target from the unchecked body and the response so far.
    :ivar rollbacks: derives the rollbacks that were part of the action, by app, from its response.
    """

    text: str = ""
    outcome: Callable[[outcomes.Response], outcomes.Outcome] = outcomes.done
    _: KW_ONLY
    loads_data: bool = False
    app_key: str = ""
    target: Callable[[outcomes.Response, outcomes.Response], RollbackTarget | None] = (
        outcomes.no_target
    )
    rollbacks: Callable[[outcomes.Response], dict[str, RollbackTarget]] = lambda _response: {}


@dataclass(frozen=True)
class Operation:
    """A route of the API, with its schemas, permissions, history and place in a cluster.

    :ivar name: the operation's id, and the handler's method name.
    :ivar route: method and path; ``{app}`` is a placeholder for an app's name.
    :ivar answer: name of the response's schema; empty without a body.
    :ivar place: where it is carried out in a cluster.
    :ivar apps: for ``place``, unless it is the path's ``{app}``; none means the machine asked.
    :ivar file: the body's key that may name a file or directory on the machine that is asked.
    :ivar role: the lowest role that may use it.
    :ivar scope: whether callers that are limited to some apps may use it.
    :ivar needs_shell: whether such callers also need the right to run commands and reach files.
    :ivar open_keys: the keys of the body that such callers may give a value.
    :ivar status: status of the response.
    :ivar lines: whether the response is a stream of objects, one a line.
    :ivar media: the response's media type, if it is neither JSON nor JSON lines.
    :ivar body: the request's body, or the name of its schema; empty without a body.
    :ivar costly: whether it may take seconds, so that read-only users get one at a time.
    :ivar errors: error statuses in addition to those implied by the other fields.
    :ivar action: its line in the history, or a function of the unchecked body that returns it.
        None if it only reads, or is a step of another operation. GET is never recorded.
    :ivar propagates: whether its action may change apps on other machines, which then confirm it.
    """

    name: str
    route: str
    summary: str
    answer: str = ""
    _: KW_ONLY
    place: RunsOn
    apps: SelectApps | None = None
    file: str = ""
    role: Role = Role.ADMIN
    scope: Scope = Scope.SERVER
    needs_shell: bool = False
    open_keys: tuple[str, ...] = ()
    status: int = 200
    body: RequestBody | str = ""
    lines: bool = False
    media: str = ""
    query: tuple[QueryParameter, ...] = ()
    costly: bool = False
    errors: tuple[int, ...] = ()
    action: ActionTemplate | Callable[[Mapping[str, Any]], ActionTemplate] | None = ActionTemplate()
    propagates: bool = True
    prefix: str = PREFIX

    @cached_property
    def method(self) -> str:
        return self.route.partition(" ")[0]

    @cached_property
    def path(self) -> str:
        return self.prefix + self.route.partition(" ")[2]

    def streams(self, request: WebRequest) -> bool:
        """Whether the response to a request is a stream of objects."""
        return self.lines or (STEPS in self.query and read_query(request, self.query)[STEPS.name])

    @property
    def statuses(self) -> set[int]:
        found = {*self.errors, 400, 403, 413, 500}
        if self.role > Role.ANYBODY:
            found |= {401, 429}
        if self.method not in {"GET", "HEAD"}:
            found.add(503)
        if self.body:
            found.add(415)
        if "{" in self.path:
            found.add(404)
        return found


class Dispatcher(Protocol):
    """Routes an API request to the cluster member that should carry it out."""

    async def dispatch(
        self,
        operation: Operation,
        request: WebRequest,
        parameters: Mapping[str, str],
        here: Callable[[], Awaitable[object]],
    ) -> object:
        """Return what the operation's handler returns, on this machine or another one.

        :param here: calls this machine's handler.
        """


def operation(route: str, answer: str = "", *, place: RunsOn, **fields: Any) -> Callable[[F], F]:
    """Declare a method of an :class:`OperationGroup` as the handler of an API route.

    Its docstring becomes the :class:`Operation`'s summary. The method takes the request and the
    parameters in the path. It returns the value to respond with, or ``b""`` after it has streamed
    the response.
    """

    def declare(method: Any) -> Any:
        summary = " ".join((method.__doc__ or "").split())
        method.operation = Operation(method.__name__, route, summary, answer, place=place, **fields)
        return method

    return declare


def require_subsystem(subsystem: T | None, reason: str) -> T:
    """Return an optional subsystem, or raise UnavailableError if it is absent."""
    if subsystem is None:
        raise UnavailableError(f"this service {reason}")
    return subsystem


def stopping_error() -> UnavailableError:
    """Return the error for a request that can't be completed because ood is shutting down."""
    return UnavailableError("ood is stopping", "try again when it is running")


class OperationGroup:
    """Base class for related API handlers; ends their open responses at shutdown."""

    def __init__(self) -> None:
        self._open_streams: set[ResponseStream] = set()
        self._waiting: set[Deferred[Any]] = set()
        self._stopping = False

    @classmethod
    def operations(cls) -> list[Operation]:
        return [one.operation for one in vars(cls).values() if hasattr(one, "operation")]

    def stop(self) -> None:
        """End all open responses: streams end, commands get 503."""
        self._stopping = True
        for follower in tuple(self._open_streams):
            follower.finish()
        for waiting in tuple(self._waiting):
            waiting.errback(stopping_error())

    async def _run(self, begin: Callable[[], Deferred[T]]) -> T:
        """Wait for a controller command, which keeps running if the client disconnects.

        A closed terminal must not leave a command half done, so its Deferred is shielded from the
        request's cancellation.
        """
        if self._stopping:
            raise stopping_error()
        command = begin()
        waiting: Deferred[T] = Deferred()
        self._waiting.add(waiting)

        def ended(result: Any) -> None:
            self._waiting.discard(waiting)
            if not waiting.called:
                waiting.callback(result)

        _ = command.addBoth(ended)
        try:
            return await waiting
        finally:
            self._waiting.discard(waiting)

    @contextmanager
    def _open(self, follower: ResponseStream) -> Iterator[None]:
        """Register a stream so that :meth:`stop` ends it."""
        self._open_streams.add(follower)
        try:
            yield
        finally:
            self._open_streams.discard(follower)
