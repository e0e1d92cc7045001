"""Patroni's only way to etcd, limited to the keys and leases of one standby.

Every renewal of the leader key passes through here, so the gateway also knows how long this member
is certain to lead.
"""

from __future__ import annotations

import secrets
from contextlib import suppress
from typing import Any, Protocol

import msgspec
from twisted.internet import ssl
from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IReactorTime
from twisted.protocols.policies import WrappingFactory
from twisted.python.failure import Failure
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Site

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import UNAVAILABLE, EtcdRefusedError, NoAnswerError
from ood.cluster.features.standby import requests as r
from ood.common.background import Background, run_shielded
from ood.errors import ConflictError, OodError
from ood.model.cluster.standbys import Standby
from ood.net.connect import LOOPBACK

BODY_BYTES_MAX = 16 << 10
"""Largest request; Patroni's largest value, its configuration, has about 1 kB."""
INVALID_ARGUMENT = 3
LEASE_BITS = 31
"""The random bits of a lease's ID; those above them are the standby's ID."""
FIXED_REPLIES = {
    "/version": {"etcdserver": "3.4.0", "etcdcluster": "3.4.0"},
    "/v3/cluster/member/list": {"members": [{"clientURLs": [f"https://{LOOPBACK}"]}]},
}
"""The version selects the paths below ``/v3``. Patroni only checks that there are members."""


class Leadership(Protocol):
    """The member on whose behalf Patroni holds the leader key."""

    async def may_lead(self) -> bool: ...

    def extend(self, expires: float) -> None:
        """Note that no other member can lead before this time on the monotonic clock."""

    def resign(self) -> None:
        """End all writes before returning: another member may be about to lead."""


class _QuietSite(Site):
    noisy = False

    def log(self, request: object) -> None:
        """Keep no access log."""


class EtcdGateway(Resource):
    """Forwards Patroni's requests to etcd.

    :param prefix: of the keys that Patroni may use.
    :param me: this member's name in the leader key.
    """

    isLeaf = True

    def __init__(
        self,
        client: EtcdClient,
        clock: IReactorTime,
        standby: Standby,
        *,
        prefix: bytes,
        me: str,
        leadership: Leadership,
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._client, self._clock, self._standby = client, clock, standby
        self._prefix, self._leader_key, self._me = prefix, prefix + b"leader", me.encode()
        self._leadership = leadership
        self._lease_owner = int(standby.id, 16)
        self._lease, self._expires = 0, 0.0
        self._lock, self._background = DeferredLock(), Background()
        self._watches: dict[Deferred[None], str] = {}
        self._factory: Any = WrappingFactory(_QuietSite(self))  # type: ignore[no-untyped-call]
        self._port: Any = None

    def listen(self, reactor: Any) -> None:
        """Listen, unless that has been done. TLS also keeps others from posing as the gateway."""
        if self._port is None:
            load: Any = ssl.PrivateCertificate.loadPEM
            certificate, port = load(self._standby.pem), self._standby.gateway_port
            options = ssl.CertificateOptions(
                privateKey=certificate.privateKey.original,
                certificate=certificate.original,
                trustRoot=certificate,
                acceptableProtocols=[b"http/1.1"],
            )
            try:
                self._port = reactor.listenSSL(port, self._factory, options, interface=LOOPBACK)
            except CannotListenError:
                raise ConflictError(f"another program has taken port {port}") from None

    async def close(self) -> None:
        port, self._port = self._port, None
        if port is not None:
            await port.stopListening()
        await self._background.stop()
        for connection in tuple(self._factory.protocols):
            connection.transport.abortConnection()

    def render(self, request: Any) -> int:
        finished = request.notifyFinish()
        work = self._background.start(self._respond(request))
        finished.addErrback(lambda _: work.cancel())
        _ = work.addErrback(Failure.trap, CancelledError)
        return NOT_DONE_YET

    async def _respond(self, request: Any) -> None:
        path = request.path.decode(errors="replace")
        reply: object = FIXED_REPLIES.get(path)
        try:
            if reply is None:
                message = self.parse(path, request.content.read(BODY_BYTES_MAX))
                if isinstance(message, r.Watch):
                    await self._watch(request, message.create_request.start_revision)
                    return
                reply = await self.forward(path, message)
        except EtcdRefusedError as error:
            request.setResponseCode(400)
            reply = {"error": error.reason, "code": error.grpc_code}
        except OodError as error:
            request.setResponseCode(503)
            reply = {"error": error.message, "code": UNAVAILABLE}
        request.transport.setTcpNoDelay(True)
        request.write(msgspec.json.encode(reply))
        request.finish()

    def parse(self, path: str, body: bytes) -> r.Message:
        """Parse a request.

        :raises EtcdRefusedError: it is unknown, or reaches beyond the standby's keys and leases.
        """
        try:
            message = msgspec.json.decode(body, type=r.BY_PATH[path], strict=False)  # noqa: TID251 - bounded and typed
            is_allowed = all(map(self._is_allowed, message.walk()))
        except (KeyError, msgspec.MsgspecError, RecursionError) as error:
            raise EtcdRefusedError(f"unsupported request: {error}", INVALID_ARGUMENT) from None
        if not is_allowed:
            raise EtcdRefusedError("the key or lease isn't this standby's", INVALID_ARGUMENT)
        return message

    def _is_allowed(self, part: r.Message) -> bool:
        if isinstance(part, r.KeepAlive):
            return self._owns(part.ID)
        if isinstance(part, r.Put) and part.lease and not self._owns(part.lease):
            return False
        if isinstance(part, r.Span) and part.range_end not in {b"", m.prefix_end(self._prefix)}:
            return False
        return not isinstance(part, r.Keyed) or part.key.startswith(self._prefix)

    def _owns(self, lease: int) -> bool:
        return lease >> LEASE_BITS == self._lease_owner

    async def forward(self, path: str, message: r.Message) -> dict[str, Any]:
        """Return etcd's response to a parsed request."""
        for watch, endpoint in tuple(self._watches.items()):
            if endpoint != self._client.preferred_endpoint():  # it may have gone silent
                watch.cancel()
        if isinstance(message, r.Range):
            return await self._client.forward(path, message, idempotent=True)
        async with self._lock:  # a confirmation must not overtake a resignation
            # Patroni may hang up before the client has found out that an endpoint is dead.
            if isinstance(message, r.Grant | r.KeepAlive):
                return await run_shielded(self._renew(path, message))
            return await run_shielded(self._write(path, message))

    async def _renew(self, path: str, message: r.Grant | r.KeepAlive) -> dict[str, Any]:
        began, is_new = self._clock.seconds(), isinstance(message, r.Grant)
        if is_new:
            message.ID = self._lease_owner << LEASE_BITS | secrets.randbits(LEASE_BITS)
        reply = await self._client.forward(path, message, idempotent=not is_new)
        seconds = int(reply.get("result", reply).get("TTL", 0))
        self._lease, self._expires = message.ID, began + seconds
        await self._confirm()
        return reply

    async def _write(self, path: str, message: r.Message) -> dict[str, Any]:
        key, parts = self._leader_key, [*message.walk()]
        if any(isinstance(p, r.Delete) and (p.key == key or p.range_end) for p in parts):
            self._leadership.resign()
        if not any(isinstance(part, r.Put) and part.key == key for part in parts):
            return await self._client.forward(path, message, idempotent=False)
        if not await self._leadership.may_lead():
            raise EtcdRefusedError("this member may not lead", INVALID_ARGUMENT)
        if isinstance(message, r.Put):
            reply = await self._retake(message)
        else:
            reply = await self._client.forward(path, message, idempotent=False)
        await self._confirm()
        return reply

    async def _retake(self, put: r.Put) -> dict[str, Any]:
        """Set the leader key unless the peer has it. Patroni 3.0 only consults its cache."""
        leader = await self._read_leader()
        if leader.value in {b"", self._me}:
            unchanged = m.revision_equals(put.key, leader.mod_revision)
            reply = await self._client.txn([unchanged], [m.put(put.key, put.value, put.lease)])
            if reply.succeeded:
                return {"header": {"revision": str(reply.header.revision)}}
        raise EtcdRefusedError("another member leads", INVALID_ARGUMENT)

    async def _read_leader(self) -> m.KeyValue:
        found = (await self._client.range(self._leader_key)).kvs
        return found[0] if found else m.KeyValue(self._leader_key)

    async def _confirm(self) -> None:
        try:
            leader = await self._read_leader()
        except OodError:  # the previous deadline stays
            return
        if leader.value != self._me:
            self._leadership.resign()
        elif leader.lease == self._lease:
            self._leadership.extend(self._expires)

    async def _watch(self, request: Any, revision: int) -> None:
        """Stream changes. Whenever that ends, Patroni reads all keys and watches again."""

        def received(reply: m.WatchReply) -> None:
            if reply.canceled:
                raise NoAnswerError(reply.cancel_reason)
            events = [{"type": event.type, "kv": _as_sent(event.kv)} for event in reply.events]
            request.write(msgspec.json.encode({"result": {"events": events}}) + b"\n")

        endpoint = self._client.preferred_endpoint()
        watch = Deferred.fromCoroutine(
            self._client.watch(endpoint, self._prefix, revision, received)
        )
        self._watches[watch] = endpoint
        with suppress(OodError, CancelledError):
            await watch
        del self._watches[watch]
        if request.channel is not None:
            request.finish()


def _as_sent(pair: m.KeyValue) -> dict[str, object]:
    """Return a key with its numbers as strings, as etcd sends them and Patroni compares them."""
    fields = msgspec.structs.asdict(pair).items()
    return {
        name: str(value) if isinstance(value, int) else value for name, value in fields if value
    }
