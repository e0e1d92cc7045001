"""Base classes of endpoints."""

from __future__ import annotations

import socket
from abc import ABC, abstractmethod
from typing import Protocol

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.clock import Throttle
from ood.interfaces import Backend, BackendConnection
from ood.model.document import App
from ood.net.handoff import REST_SECONDS, HandoffTracker, PendingHandoff
from ood.procmon.endpoints.listening_servers import ListeningServers

LOG_INTERVAL_SECONDS = 60.0
"""Interval between messages about a lack of file descriptors in the app's log."""


class EndpointOwner(Protocol):
    """The callbacks through which a connection endpoint reports events to its worker."""

    instance: int
    settings: App

    def endpoint_changed(self) -> None:
        """Handle a server that opened or closed, or an endpoint that has drained."""

    def endpoint_lost(self, endpoint: HandoffEndpoint) -> None:
        """Handle the exit of the endpoint's process."""

    def refused(self, endpoint: HandoffEndpoint, entry: PendingHandoff) -> None:
        """Handle a connection that the process refused without reading from it."""

    def connection_returned(self, sock: socket.socket, recipient: Backend | None) -> None:
        """Handle an idle connection that the process returned, intended for ``recipient``."""

    def ready(self) -> None:
        """Handle the app's report that it is ready."""

    def preload_failed(self, why: str) -> None:
        """Handle the report that the preload module doesn't work in this Node."""

    def misbehaved(self, why: str) -> None:
        """Handle a process that broke the protocol."""

    def log(self, text: str) -> None:
        """Write a message from ood to the app's log."""


class Endpoint(ABC):
    """Base class for the ways in which connections reach a worker: hand-off or a TCP port.

    :ivar backend: the process as the proxy sees it.
    :ivar settings: those with which its worker was started; None until it is in a pool.
    :ivar out_of_descriptors: whether it has recently run out of file descriptors.
    """

    backend: Backend
    settings: App | None = None
    out_of_descriptors = False

    @property
    @abstractmethod
    def listening(self) -> bool:
        """Whether the server for visitors is listening behind this endpoint."""

    @abstractmethod
    def connect(self) -> BackendConnection | None: ...

    def drain(self) -> None:  # noqa: B027 - only the preload module can drain
        """Ask the process to finish its open requests."""

    @property
    @abstractmethod
    def drained(self) -> bool:
        """After :meth:`drain`: whether nothing is left open."""

    def leave(self) -> None:  # noqa: B027 - a program behind a port knows no such message
        """Announce the stop signal."""

    @property
    def left(self) -> bool:
        """After :meth:`leave`: whether the process is ready for the stop signal."""
        return True

    @abstractmethod
    def close(self) -> None: ...


class HandoffEndpoint(Endpoint):
    """Base class for endpoints that pass client sockets to a process, which acknowledges them.

    :ivar handoffs: connections that were handed to it.
    :ivar dropped: number of connections that it had no file descriptor for.
    """

    def __init__(
        self,
        backend: Backend,
        owner: EndpointOwner,
        port: int,
        clock: IReactorTime,
        handoffs: HandoffTracker,
    ) -> None:
        self.backend = backend
        self.owner = owner
        self.handoffs = handoffs
        self.servers = ListeningServers(port)
        self.dropped = 0
        self._clock = clock
        self._log_throttle = Throttle(clock, LOG_INTERVAL_SECONDS)
        self._pause_timer: IDelayedCall | None = None

    @property
    def listening(self) -> bool:
        return self.servers.main is not None

    def select_site(self, port: int) -> None:
        """Give the visitors to the server on ``port``."""
        self.servers.site_port = port

    @abstractmethod
    def give(self, sock: socket.socket, tries: int = 0) -> bool:
        """Hand ``sock`` to the main server; return False, and leave it open, if that fails."""

    @abstractmethod
    def give_to(self, port: int, sock: socket.socket) -> bool:
        """Hand ``sock`` to the server that listens on ``port``."""

    def refused(self, entry: PendingHandoff, *, full: bool) -> None:
        """Handle a connection that the process refused, so that another process gets it."""
        if full:
            self.descriptor_dropped()
        self.owner.refused(self, entry)

    def descriptor_dropped(self) -> None:
        """Pause handoffs for a while, because the process could not receive a descriptor.

        The kernel then drops the descriptor but delivers the accompanying bytes. So the process can
        report the loss, and ood still has its own copy.
        """
        self.dropped += 1
        if self.out_of_descriptors:
            return
        self.out_of_descriptors, self._pause_timer = (
            True,
            self._clock.callLater(REST_SECONDS, self._resume_handoffs),
        )
        if self._log_throttle.allows():
            self.owner.log(
                f"worker {self.backend.instance} has no file descriptors left, so other workers "
                "get its connections; look for a descriptor leak, or raise the limit on open "
                "files (ulimit -n)"
            )
        self.owner.endpoint_changed()

    def _resume_handoffs(self) -> None:
        self.out_of_descriptors = False
        self.owner.endpoint_changed()

    def close(self) -> None:
        self.servers.clear()
        if self._pause_timer is not None and self._pause_timer.active():
            self._pause_timer.cancel()
