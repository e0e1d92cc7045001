"""Interfaces between the proxy and the apps' backends."""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.common.handshake import Handshake
from ood.interfaces.backend import Backend


@dataclass(frozen=True)
class BackendConnection:
    """A new connection to a worker.

    :ivar sock: a non-blocking stream socket that now belongs to the caller; it may still be
        connecting (then it becomes writable when it is done, and ``SO_ERROR`` tells how it went).
    :ivar worker: the worker at its other end.
    :ivar pipe: whether this is a unix pipe into the worker itself: then the ``X-Ood-Peer`` header
        tells the preload module the client's address.
    :ivar handshake: the TLS handshake to complete before the first request, if any.
    """

    sock: socket.socket
    worker: Backend
    pipe: bool
    handshake: Handshake | None = None


OnRefused = Callable[[str, socket.socket], None]
"""``refused(app, sock)``: no worker took the socket, which belongs to the caller again."""


class IBackends(Interface):
    """One app's workers or servers, as the proxy sees them.  Nothing here blocks."""

    name: str = Attribute("The app's name.")

    def hand_off(sock: socket.socket, refused: OnRefused, key: bytes | None = None) -> bool:
        """Hand a client's connection, with its unread request, to a worker.

        With a ``key`` it is the worker to which the key belongs, if
        that can take it; otherwise the one with the lowest load.

        Returns False, and leaves the socket to the caller, if no worker can take it now, or if the
        app's connections must be proxied. After True the socket no longer belongs to the caller. It
        is kept until a worker has acknowledged the connection; if that one dies or refuses, another
        one gets it, and ``refused`` is called if there is none left.
        """

    def workers() -> Sequence[Backend]:
        """Return the workers that can take requests of their sticky clients."""

    def choose(tried: Collection[Backend]) -> Backend | None:
        """Return the worker for the next request; None if any is suitable.

        :param tried: workers that couldn't be reached for it; one of them is only returned if there
            is no other.
        """

    def connect(worker: Backend | None = None) -> BackendConnection | None:
        """Open a new upstream connection; None if that can't be done now.

        :param worker: the worker to connect to; None means the one with the fewest connections.
        """

    def takes_sockets() -> bool:
        """Whether the app can get client sockets now: its workers have the preload module, which
        checks each request's Host, and tells the app the client's address.
        """

    def when_available() -> Deferred[None]:
        """Fire when a worker can take requests.

        Fails with :class:`~ood.errors.UnavailableError` with the reason if there is none: at once
        if the app is stopped or unknown, otherwise after a timeout, or if there are too many
        waiters.
        """


class IBackendsByApp(Interface):
    """Looks up an app's backends for the proxy."""

    def backends(name: str) -> IBackends:
        """Return the workers or servers of an app; none if there is no such app."""


@dataclass(frozen=True)
class ReservedRequests:
    """Requests that workers must send back to the proxy, regardless of their Host.

    :ivar schemes: ``http`` or ``https``, if all requests with this scheme are reserved.
    :ivar paths: prefixes of the targets of other reserved requests.
    """

    schemes: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()


class IProxy(Interface):
    """The proxy as the process monitor sees it."""

    def reserved(app: str) -> ReservedRequests:
        """Return which of an app's requests the proxy has to see, apart from those with rules."""

    def workers_changed(app: str) -> None:
        """Note that a worker of ``app`` has started, stopped, or changed what it accepts."""

    def adopt(app: str, sock: socket.socket) -> None:
        """Take a client's idle connection back from a worker.

        Its next request is routed like the first one. If a worker gets it, that is
        ``sock.preferred_worker``, unless this is None or no longer takes connections.
        """

    def misrouted_requests(app: str, sock: socket.socket) -> None:
        """Serve a stream of misrouted requests that a worker of ``app`` sends back.

        The client's own socket comes first (:mod:`ood.proxy.http1.misrouted`).
        """
