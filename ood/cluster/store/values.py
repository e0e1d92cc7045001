"""The cluster's values in etcd: encrypted, with transactions and subscriptions.

The services that use them, :class:`.ReplicatedStore` and :class:`.ClusterStore`, run as children of
:class:`EncryptedValues`. If ood runs etcd itself, that is started before and stopped after it.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from twisted.application.service import MultiService
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.mirror import Changes, EtcdMirror
from ood.cluster.etcd.writer import PAUSE_SECONDS, ExactlyOnceWriter, no_quorum_error
from ood.errors import StoreError, UnavailableError

CHANGE_BYTES_MAX = 1_500_000
"""Largest change: etcd accepts 1.5 MiB (``--max-request-bytes``), including names and
conditions.
"""
CHANGE_VALUES_MAX = 120
"""Maximum number of values in a change: etcd accepts 128 operations (``--max-txn-ops``), one of
which is the writer's.
"""
KEY_BYTES = 32
NONCE_BYTES = 12
"""Random nonces may be used for 2**32 values with one key (NIST SP 800-38D)."""
FORM = b"\x01"
"""Version of the format, at the beginning of every value."""


class ValueCipher:
    """Encrypts values with AES-256-GCM.

    :param key: the members' secret, of :data:`KEY_BYTES`.
    """

    def __init__(self, key: bytes) -> None:
        self._cipher = AESGCM(key)

    def encrypt(self, name: bytes, value: bytes) -> bytes:
        """Encrypt ``value``; it can only be decrypted with the same ``name``."""
        nonce = secrets.token_bytes(NONCE_BYTES)
        return FORM + nonce + self._cipher.encrypt(nonce, value, name)

    def decrypt(self, name: bytes, encrypted: bytes) -> bytes:
        """Decrypt a value.

        :raises StoreError: it was encrypted with another key, or another name.
        """
        nonce = encrypted[1 : 1 + NONCE_BYTES]
        if encrypted[:1] == FORM and len(nonce) == NONCE_BYTES:
            try:
                return self._cipher.decrypt(nonce, encrypted[1 + NONCE_BYTES :], name)
            except InvalidTag:
                pass
        shown = name.decode("utf-8", "replace")
        raise StoreError(
            f"{shown} in etcd can't be read with this cluster's key",
            "was it written by another cluster? Each needs a prefix of its own",
        )


def new_key() -> bytes:
    """Generate the key with which a new cluster encrypts its values in etcd."""
    return secrets.token_bytes(KEY_BYTES)


@dataclass(frozen=True)
class VersionedValue:
    """A decrypted value from etcd, with its revision.

    :ivar revision: the revision at which the value was set; 0 if it doesn't exist.
    """

    revision: int = 0
    content: bytes = b""


class EncryptedValues(MultiService):
    """Reads, writes and watches the cluster's encrypted values in etcd.

    Their names are paths such as ``shared/certs/shop.example``.

    :param prefix: the prefix of this cluster's keys in etcd.
    :param machine: the name of this machine, whose changes are serialized.
    :ivar mirror: the known values, and whether this machine is connected to a quorum.
    """

    log = Logger()

    def __init__(
        self,
        client: EtcdClient,
        clock: IReactorTime,
        cipher: ValueCipher,
        prefix: str,
        machine: str,
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.client = client
        self.clock = clock
        self._cipher = cipher
        self._prefix = prefix.encode()
        self.mirror = EtcdMirror(client, clock, self._prefix)
        self.mirror.setServiceParent(self)  # type: ignore[no-untyped-call]
        self._writer = ExactlyOnceWriter(client, clock, self.key(f"writers/{machine}"))

    def stopService(self) -> Deferred[None]:
        """Stop the services that use the values, then close the connections to etcd."""
        stopped: Deferred[Any] = super().stopService()  # type: ignore[no-untyped-call]
        return stopped.addCallback(lambda _: self.client.close())

    def key(self, name: str) -> bytes:
        """Return a value's key in etcd."""
        return self._prefix + name.encode()

    def name(self, key: bytes) -> str:
        """Return the value's name for a key in etcd."""
        return key[len(self._prefix) :].decode()

    def encrypt(self, name: str, value: bytes) -> bytes:
        """Encrypt a value for etcd."""
        return self._cipher.encrypt(self.key(name), value)

    async def change(
        self,
        values: Mapping[str, bytes | None],
        expected: Mapping[str, int] | None = None,
        end: float | None = None,
    ) -> int | Mapping[str, VersionedValue]:
        """Set all ``values``; None removes one. Return the revision of the change.

        :param expected: the revisions at which values were last set; if any has changed since,
            nothing is written and the current values are returned.
        :param end: deadline on the monotonic clock.
        :raises NoQuorumError: see :class:`~ood.cluster.etcd.writer.ExactlyOnceWriter`.
        :raises StoreError: it is too large.
        """
        expected = expected or {}
        _check_size(values)
        operations = [
            m.delete(self.key(name))
            if value is None
            else m.put(self.key(name), self.encrypt(name, value))
            for name, value in values.items()
        ]
        conditions = [
            m.revision_equals(self.key(name), revision) for name, revision in expected.items()
        ]
        written = await self._writer.change(
            conditions, operations, [m.get(self.key(name)) for name in expected], end
        )
        if written.revision is not None:
            return written.revision
        return {name: self.decrypt(written.found.get(self.key(name))) for name in expected}

    async def read(self, prefix: str, end: float) -> dict[str, VersionedValue]:
        """Read the values whose names begin with ``prefix``, with quorum consistency.

        :param end: deadline on the monotonic clock.
        :raises NoQuorumError: there was no quorum before the deadline.
        """
        key = self.key(prefix)
        while True:
            try:
                reply = await self.client.range(key, m.prefix_end(key))
                return {self.name(pair.key): self.decrypt(pair) for pair in reply.kvs}
            except UnavailableError as error:
                if self.clock.seconds() >= end:
                    raise no_quorum_error(error.message) from None
            await deferLater(self.clock, PAUSE_SECONDS)

    def decrypt(self, pair: m.KeyValue | None) -> VersionedValue:
        """Decrypt a value from etcd.

        :raises StoreError: it wasn't encrypted by this cluster.
        """
        if pair is None:
            return VersionedValue()
        return VersionedValue(pair.mod_revision, self._cipher.decrypt(pair.key, pair.value))

    def watch(
        self, prefix: str, changed: Callable[[Mapping[str, VersionedValue | None]], None]
    ) -> Callable[[], None]:
        """Call ``changed`` as :meth:`.EtcdMirror.watch` does, with names and decrypted values."""

        def opened(changes: Changes) -> None:
            values: dict[str, VersionedValue | None] = {}
            for key, pair in changes.items():
                name = self.name(key)
                try:
                    values[name] = None if pair is None else self.decrypt(pair)
                except StoreError as error:
                    self.log.error("{error}", error=str(error))
            changed(values)

        return self.mirror.watch(self.key(prefix), opened)


def _check_size(values: Mapping[str, bytes | None]) -> None:
    if len(values) > CHANGE_VALUES_MAX:
        raise StoreError(f"{len(values)} values are too many for one change", "split the change")
    size = sum(len(name) + len(value or b"") for name, value in values.items())
    if size > CHANGE_BYTES_MAX:
        largest = max(values, key=lambda name: len(values[name] or b""))
        problem = f"{largest} is too large for the cluster: {size} bytes"
        raise StoreError(problem, f"etcd accepts at most {CHANGE_BYTES_MAX} per change")
