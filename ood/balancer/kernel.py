"""The kernel engine: Linux IPVS over generic netlink."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood.balancer.core import ipvs
from ood.balancer.core.plan import (
    AddServer,
    AddService,
    EditServer,
    EditService,
    RemoveServer,
    RemoveService,
    Step,
)
from ood.balancer.core.state import Actual, ActualService, VirtualKey
from ood.balancer.interfaces import IEngine, StepFailure
from ood.balancer.netlink import (
    IpvsUnavailableError,
    NetlinkChannel,
    NetlinkTransport,
    open_transport,
)
from ood.common.background import deferred
from ood.common.netlink import DUMP
from ood.errors import Fault
from ood.model.services import Service

STEPS_PER_TURN = 1000
"""Steps to execute before yielding to the reactor: about 10 ms of work."""

SERVICES_PER_TURN = 200
"""Services to read before yielding to the reactor: about 10 ms of work."""

QUIESCENT_TEMPLATES = Path("/proc/sys/net/ipv4/vs/expire_quiescent_template")
"""Unless this sysctl is 1, persistent clients keep connecting to a server of weight 0."""

_REASONS = {
    errno.EEXIST: "it already exists",
    errno.ESRCH: "there is no such service",
    errno.ENOENT: "there is no such server, or the kernel lacks the scheduler",
    errno.ERANGE: "a number is out of range",
    errno.EINVAL: "the kernel refuses the values",
    errno.EPERM: "only root may configure IPVS",
}


_UNSUPPORTED = {
    "app": (
        "app",
        "the kernel does not forward to the loopback interface, where apps listen",
        "another server, or balancerEngine auto or userspace",
    ),
    "relay": (
        "forwarder",
        "the kernel can't relay connections",
        "g, i, m, or balancerEngine auto or userspace",
    ),
    "loopback": (
        "host",
        "the kernel does not masquerade between the loopback interface and other addresses",
        "another address, or balancerEngine auto or userspace",
    ),
    "everywhere": (
        "host",
        "the kernel can't balance a wildcard address",
        "a local address, or balancerEngine auto or userspace",
    ),
    "proxy_protocol": (
        "proxy_protocol",
        "the kernel can't add headers to connections",
        "0, or balancerEngine auto or userspace",
    ),
}
"""Features that need a relay: the field, the reason, and the alternatives."""


@implementer(IEngine)
class KernelEngine:
    """The load balancer engine that configures the kernel's IPVS through netlink."""

    log = Logger()
    name = "ipvs"

    def __init__(
        self,
        clock: IReactorTime,
        transport: Callable[[], NetlinkTransport] = open_transport,
        quiescent_templates: Path = QUIESCENT_TEMPLATES,
    ) -> None:
        self._clock = clock
        self._quiescent_templates = quiescent_templates
        self._persistent: frozenset[VirtualKey] = frozenset()
        self._channel = NetlinkChannel(transport(), ipvs.FAMILY_NAME)

    def refusals(self, services: Sequence[Service]) -> list[Fault]:
        """Return errors for everything that needs a relay."""
        return [
            Fault(f"{key}.{_UNSUPPORTED[feature][0]}", *_UNSUPPORTED[feature][1:])
            for service in services
            for key, feature in _unsupported(service)
        ]

    @deferred
    async def read(self) -> Actual:
        answers = self._channel.ask(ipvs.GET_SERVICE, DUMP)
        actual: Actual = {}
        for count, answer in enumerate(answers, 1):
            record = ipvs.decode_service(answer.payload)
            actual[record.key] = self._with_servers(record)
            if count % SERVICES_PER_TURN == 0:
                await deferLater(self._clock, 0)
        self._persistent = frozenset(key for key, one in actual.items() if one.settings.timeout)
        return actual

    def _with_servers(self, record: ipvs.ServiceRecord) -> ActualService:
        try:
            answers = self._channel.ask(ipvs.GET_DEST, DUMP, ipvs.encode_service_id(record.key))
        except OSError as error:
            if error.errno != errno.ESRCH:
                raise
            answers = []  # the service was removed since it was listed
        records = (ipvs.decode_server(answer.payload, record.key.family) for answer in answers)
        return ActualService(record.settings, dict(records), record.traffic)

    @deferred
    async def execute(self, steps: Sequence[Step]) -> tuple[StepFailure, ...]:
        """Execute the steps, batched into datagrams."""
        if any(
            isinstance(step, EditServer)
            and not step.settings.weight
            and step.service in self._persistent
            for step in steps
        ):
            self._free_persistent_clients()
        failures: list[StepFailure] = []
        for begin in range(0, len(steps), STEPS_PER_TURN):
            if begin:
                await deferLater(self._clock, 0)
            batch = steps[begin : begin + STEPS_PER_TURN]
            outcomes = self._channel.change(_commands(batch))
            failures += [
                StepFailure(step, describe_errno(outcome))
                for step, outcome in zip(batch, outcomes, strict=True)
                if outcome and not _already_removed(step, outcome)
            ]
        return tuple(failures)

    def _free_persistent_clients(self) -> None:
        """Make persistent clients leave servers of weight 0; affects all IPVS services."""
        try:
            self._quiescent_templates.write_text("1", "ascii")
        except OSError as error:
            self.log.warn("Persistent clients stay with servers of weight 0: {error}", error=error)

    def check_permission(self) -> None:
        """Raise :class:`IpvsUnavailableError` if this process may not configure IPVS."""
        try:
            self._channel.ask(ipvs.GET_INFO)
        except OSError as error:
            self._channel.close()
            raise IpvsUnavailableError(
                f"IPVS can't be configured: {error.strerror}",
                "run as root or with CAP_NET_ADMIN, or set balancerEngine to userspace",
            ) from error

    def close(self) -> Deferred[None]:
        """Close the socket; the kernel's table remains."""
        self._channel.close()
        return succeed(None)


def describe_errno(error: int) -> str:
    """Return a message that explains an errno from IPVS."""
    return _REASONS.get(error, os.strerror(error))


def _unsupported(service: Service) -> Iterator[tuple[str, str]]:
    """Yield ids of services and servers that need a relay, with a key of :data:`_UNSUPPORTED`."""
    marked = service.type == "fwmark"
    host = ip_address(service.host)
    if service.proxy_protocol:
        yield service.id, "proxy_protocol"
    if host.is_unspecified and not marked:
        yield service.id, "everywhere"
    for server in service.servers:
        at = f"{service.id}.{server.id}"
        if server.app:
            yield at, "app"
        elif server.forwarder == "r":
            yield at, "relay"
        elif (
            server.forwarder == "m"
            and not marked
            and host.is_loopback != ip_address(server.host).is_loopback
        ):
            yield at, "loopback"


def _already_removed(step: Step, error: int) -> bool:
    """Whether a removal failed only because its target was already gone."""
    if isinstance(step, RemoveService):
        return error == errno.ESRCH
    return isinstance(step, RemoveServer) and error in {errno.ESRCH, errno.ENOENT}


def _commands(steps: Sequence[Step]) -> list[tuple[int, bytes]]:
    ids: dict[VirtualKey, bytes] = {}
    for step in steps:
        if step.service not in ids:
            ids[step.service] = ipvs.encode_service_id(step.service)
    return [_command(step, ids[step.service]) for step in steps]


def _command(step: Step, service: bytes) -> tuple[int, bytes]:
    match step:
        case AddService(key, settings):
            return ipvs.NEW_SERVICE, ipvs.encode_service(key, settings)
        case EditService(key, settings):
            return ipvs.SET_SERVICE, ipvs.encode_service(key, settings)
        case RemoveService():
            return ipvs.DEL_SERVICE, service
        case AddServer(_, server, server_settings):
            return ipvs.NEW_DEST, service + ipvs.encode_server(server, server_settings)
        case EditServer(_, server, server_settings):
            return ipvs.SET_DEST, service + ipvs.encode_server(server, server_settings)
        case RemoveServer(_, server):
            return ipvs.DEL_DEST, service + ipvs.encode_server_id(server)
