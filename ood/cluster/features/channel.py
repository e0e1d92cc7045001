"""Connections between machines, and the port that members connect to."""

from __future__ import annotations

import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from twisted.application.service import IService
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.web.resource import IResource

from ood.api.members import MemberRoutes, MembersRoot
from ood.api.requests import json_body
from ood.api.responses import WebRequest, json_response
from ood.api.router import Route, Router
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite
from ood.cluster.membership.identity import MemberIdentity
from ood.cluster.membership.invitations import Invitations
from ood.cluster.membership.join import (
    JOIN_PATH,
    JoinHandler,
    JoinRequest,
    JoinResponse,
    PrepareJoin,
)
from ood.cluster.membership.members import Members
from ood.cluster.membership.roster import Roster
from ood.cluster.membership.tls import ServerTls, pin_of_peer
from ood.errors import Fault, InvalidError
from ood.interfaces import IReplicatedStore
from ood.model.cluster.members import Machine
from ood.net.connect import enable_tcp_keepalive
from ood.net.httpsclient import SILENT_SECONDS
from ood.net.listen import bind


def bind_members_port(me: Machine) -> socket.socket:
    sock = bind(me.address, me.port, what="the port for other servers", early=True)
    enable_tcp_keepalive(sock, SILENT_SECONDS)  # connections inherit it
    return sock


class MemberChannel:
    """This machine's communication with the other members: client, listener and roster.

    :param reactor: an IReactorTCP, IReactorSocket and IReactorTime.
    :param directory: ``$OOD_HOME/cluster``.
    :param machine: this machine.
    :ivar members: sends requests to the others.
    :ivar routes: for requests of others, besides the API.
    :ivar roster: the list of machines.
    :ivar invitations: creates the tokens for joining.
    :ivar guests: the only routes for certain keys that aren't members', by pin.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        directory: Path,
        machine: Machine,
        *,
        shared: IReplicatedStore,
        identity: MemberIdentity,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._identity = identity
        self.roster = Roster(directory, shared, identity, machine)
        self.members = Members(reactor, clock, shared, identity, self.roster)
        self.invitations = Invitations(shared, identity)
        self.routes = MemberRoutes()
        self.guests: dict[str, IResource] = {}

    def services(self, api: Api, prepare_join: PrepareJoin) -> tuple[IService, ...]:
        """Return the services to start and stop with the other subsystems.

        :param api: this machine's API, which members may use without a token.
        :param prepare_join: prepares the cluster for a machine that joins.
        :raises StartupError: the port for members can't be bound.
        """
        join_handler = JoinHandler(self._identity, self.roster, self.invitations, prepare_join)
        tls = ServerTls(
            self._identity,
            self.roster.is_member,
            lambda pin: pin in self.guests or self.invitations.is_open(pin),
        )
        port = _MembersPort(
            self._reactor, self._clock, self, api=api, join_handler=join_handler, tls=tls
        )
        return self.members, port


class _MembersPort(ApiService):
    """Serves the API to members without a token, and admits invited machines."""

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        channel: MemberChannel,
        *,
        api: Api,
        join_handler: JoinHandler,
        tls: ServerTls,
    ) -> None:
        self._members = channel.members
        self._roster = channel.roster
        self._guests = channel.guests
        self._invitations = channel.invitations
        self._join_handler = join_handler
        self._pins = self._roster.pins
        self._joining: set[Deferred[JoinResponse]] = set()
        self._unsubscribe: list[Callable[[], None]] = []
        self._join_routes = Router(
            [(Route("GET", JOIN_PATH), self._greet), (Route("POST", JOIN_PATH), self._join)]
        )
        root = MembersRoot(api.root, channel.routes, self._resource_for_guest)
        sock = bind_members_port(self._roster.me)
        super().__init__(ApiSite(api, clock, root=root), sock, reactor, clock, tls=tls)

    def startService(self) -> None:
        self._unsubscribe = [self._invitations.follow(), self._members.subscribe(self._cut_removed)]
        super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop listening and abort connections; the Deferred fires when all are closed."""
        for joining in tuple(self._joining):
            joining.cancel()
        for unsubscribe in self._unsubscribe:
            unsubscribe()
        return super().stopService()

    def _cut_removed(self) -> None:
        gone = self._pins - self._roster.pins
        self._pins = self._roster.pins
        if gone:
            self.prune_connections(lambda connection: pin_of_peer(connection) not in gone)

    def _resource_for_guest(self, request: WebRequest) -> IResource | None:
        """Return the resource for a client that is not a member."""
        pin = pin_of_peer(request.channel.transport)
        return None if self._roster.is_member(pin) else self._guests.get(pin, self._join_routes)

    async def _greet(self, request: WebRequest) -> bytes:
        return json_response(request, 200, self._join_handler.greet())

    async def _join(self, request: WebRequest) -> bytes:
        try:
            join_request = msgspec.convert(json_body(request), JoinRequest)
        except msgspec.ValidationError as error:
            raise InvalidError(
                [Fault("application", str(error))], "do both servers run the same version of ood?"
            ) from None
        pin = pin_of_peer(request.channel.transport)
        joining = Deferred.fromCoroutine(self._join_handler.admit(pin, join_request))
        self._joining.add(joining)
        try:
            return json_response(request, 200, await joining)
        finally:
            self._joining.discard(joining)
