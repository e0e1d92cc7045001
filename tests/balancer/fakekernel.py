"""A fake of the kernel's IPVS table.

The contract in ``tests/balancer/contract.py`` runs against this and, in user-mode Linux, against
the real kernel.
"""

from __future__ import annotations

import errno
import sys
from collections import deque
from collections.abc import Callable
from struct import Struct
from typing import NamedTuple

from ood.balancer.core import ipvs
from ood.balancer.core.state import (
    ActualServer,
    Counts,
    ServerKey,
    ServerSettings,
    TrafficCounts,
    VirtualKey,
    VirtualSettings,
)
from ood.common.netlink import (
    CONTROL_FAMILY,
    DONE,
    DUMP,
    ERROR,
    HEADER_BYTES,
    NetlinkMessage,
    decode_attributes,
    decode_messages,
    encode_attribute,
    encode_request,
)
from ood.model.services import SCHEDULERS

FAMILY = 0x1C
"""Generic netlink family ID of IPVS in the fake kernel."""

DUMP_BYTES = 16384
"""Maximum size of one datagram of a dump."""

INT_MAX = 2**31 - 1

_MESSAGE = Struct("=IHHII")
_I32 = Struct("=i")
_U32 = Struct("=I")
_U16 = Struct("=H")
_PORT = Struct("!H")
_COUNTERS = {ipvs.DEST_ACTIVE: 0, ipvs.DEST_INACTIVE: 1, ipvs.DEST_PERSISTENT: 2}


def acknowledgement(sequence: int, error: int = 0) -> bytes:
    """Encode the kernel's acknowledgement; ``error`` is an errno."""
    return _MESSAGE.pack(HEADER_BYTES + 4, ERROR, 0, sequence, 0) + _I32.pack(-error)


def done(sequence: int) -> bytes:
    """Encode the end of a dump."""
    return _MESSAGE.pack(HEADER_BYTES + 4, DONE, 2, sequence, 0) + _I32.pack(0)


def encode_family(sequence: int, name: str, number: int) -> bytes:
    """Encode the answer to :func:`family_request`, as the kernel does."""
    payload = encode_attribute(1, _U16.pack(number)) + encode_attribute(2, name.encode() + b"\0")
    return encode_request(CONTROL_FAMILY, 1, 0, sequence, payload)


def traffic_fields(kind: int, traffic: TrafficCounts) -> bytes:
    """Encode 64-bit statistics as the kernel does."""
    numbers = (
        encode_attribute(index, value.to_bytes(8, sys.byteorder))
        for index, value in enumerate(traffic, 1)
    )
    return encode_attribute(kind, b"".join(numbers))


class KernelError(Exception):
    """An errno in the kernel's answer."""

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number


class _Service(NamedTuple):
    settings: VirtualSettings
    servers: dict[ServerKey, ActualServer]


class FakeKernel:
    """Transport to a fake kernel.

    :ivar services: the table.
    :ivar datagrams: number of datagrams sent.
    """

    def __init__(self) -> None:
        self.services: dict[VirtualKey, _Service] = {}
        self.closed = False
        self.datagrams = 0
        self._answers: deque[bytes] = deque()
        self._handlers: dict[int, Callable[[bytes], None]] = {
            ipvs.NEW_SERVICE: self._new_service,
            ipvs.SET_SERVICE: self._set_service,
            ipvs.DEL_SERVICE: self._delete_service,
            ipvs.NEW_DEST: self._new_server,
            ipvs.SET_DEST: self._set_server,
            ipvs.DEL_DEST: self._delete_server,
        }

    def send(self, data: bytes) -> int:
        self.datagrams += 1
        for message in decode_messages(data):
            if message.type == CONTROL_FAMILY:
                self._answers.append(encode_family(message.sequence, ipvs.FAMILY_NAME, FAMILY))
            elif message.flags & DUMP == DUMP:
                self._dump(message)
            elif message.command == ipvs.GET_INFO:
                self._answers.append(
                    encode_request(FAMILY, ipvs.GET_INFO, 0, message.sequence, b"")
                )
            else:
                self._change(message)
        return len(data)

    def recv(self, size: int) -> bytes:
        if not self._answers:
            raise BlockingIOError(errno.EAGAIN, "nothing was asked")
        answer = self._answers.popleft()
        assert len(answer) <= size, "a datagram that does not fit is cut"
        return answer

    def lose_answers(self) -> None:
        self._answers.clear()

    def close(self) -> None:
        """Close the socket; the table remains."""
        self.closed = True

    def set_counts(self, service: VirtualKey, server: ServerKey, counts: Counts) -> None:
        """Set a server's connection counts."""
        servers = self.services[service].servers
        servers[server] = servers[server]._replace(counts=counts)

    def _change(self, message: NetlinkMessage) -> None:
        error = 0
        try:
            self._handlers[message.command](message.payload)
        except KernelError as failure:
            error = failure.number
        except KeyError:
            error = errno.EINVAL  # an attribute is missing
        self._answers.append(acknowledgement(message.sequence, error))

    def _dump(self, message: NetlinkMessage) -> None:
        if message.command == ipvs.GET_SERVICE:
            rows = [
                _service_row(message.sequence, key, service)
                for key, service in self.services.items()
            ]
        else:
            key = ipvs.decode_service_key(_nested(message.payload, ipvs.SERVICE))
            found = self.services.get(key)
            servers = found.servers.items() if found else ()
            rows = [_server_row(message.sequence, *item) for item in reversed(servers or [])]
        datagram = b""
        for row in rows:
            if len(datagram) + len(row) > DUMP_BYTES:
                self._answers.append(datagram)
                datagram = b""
            datagram += row
        if datagram:
            self._answers.append(datagram)
        self._answers.append(done(message.sequence))

    def _service(self, payload: bytes) -> tuple[VirtualKey, _Service]:
        key = ipvs.decode_service_key(_nested(payload, ipvs.SERVICE))
        service = self.services.get(key)
        if service is None:
            raise KernelError(errno.ESRCH)
        return key, service

    def _new_service(self, payload: bytes) -> None:
        key = ipvs.decode_service_key(_nested(payload, ipvs.SERVICE))
        settings = _settings(payload)
        if key in self.services:
            raise KernelError(errno.EEXIST)
        self.services[key] = _Service(settings, {})

    def _set_service(self, payload: bytes) -> None:
        settings = _settings(payload)
        key, service = self._service(payload)
        self.services[key] = service._replace(settings=settings)

    def _delete_service(self, payload: bytes) -> None:
        key, _ = self._service(payload)
        del self.services[key]

    def _new_server(self, payload: bytes) -> None:
        _, service = self._service(payload)
        key, settings = _server(payload)
        if key in service.servers:
            raise KernelError(errno.EEXIST)
        service.servers[key] = ActualServer(settings)

    def _set_server(self, payload: bytes) -> None:
        _, service = self._service(payload)
        key, settings = _server(payload)
        if key not in service.servers:
            raise KernelError(errno.ENOENT)
        service.servers[key] = service.servers[key]._replace(settings=settings)

    def _delete_server(self, payload: bytes) -> None:
        _, service = self._service(payload)
        if service.servers.pop(_server_key(payload), None) is None:
            raise KernelError(errno.ENOENT)


def _nested(payload: bytes, kind: int) -> dict[int, bytes]:
    return decode_attributes(decode_attributes(payload)[kind])


def _settings(payload: bytes) -> VirtualSettings:
    settings = ipvs.decode_service(payload).settings
    if settings.scheduler not in SCHEDULERS:
        raise KernelError(errno.ENOENT)
    return settings


def _server_key(payload: bytes) -> ServerKey:
    found = _nested(payload, ipvs.DEST)
    size = 4 if _U16.unpack(found[ipvs.DEST_FAMILY])[0] == ipvs.AF_INET else 16
    return ServerKey(found[ipvs.DEST_ADDRESS][:size], _PORT.unpack(found[ipvs.DEST_PORT])[0])


def _server(payload: bytes) -> tuple[ServerKey, ServerSettings]:
    found = _nested(payload, ipvs.DEST)
    kinds = (ipvs.DEST_FORWARD, ipvs.DEST_WEIGHT, ipvs.DEST_UPPER, ipvs.DEST_LOWER)
    settings = ServerSettings(*(_U32.unpack(found[kind])[0] for kind in kinds))
    if settings.weight > INT_MAX or settings.lower > settings.upper:
        raise KernelError(errno.ERANGE)
    return _server_key(payload), settings


def _service_row(sequence: int, key: VirtualKey, service: _Service) -> bytes:
    return encode_request(
        FAMILY, ipvs.NEW_SERVICE, 0, sequence, ipvs.encode_service(key, service.settings)
    )


def _server_row(sequence: int, key: ServerKey, server: ActualServer) -> bytes:
    fields = ipvs.encode_server(key, server.settings)[4:]
    counts = b"".join(
        encode_attribute(kind, _U32.pack(server.counts[index])) for kind, index in _COUNTERS.items()
    )
    stats = traffic_fields(ipvs.DEST_STATS64, server.traffic)
    return encode_request(
        FAMILY, ipvs.NEW_DEST, 0, sequence, encode_attribute(ipvs.DEST, fields + counts + stats)
    )
