"""The messages of etcd's JSON gateway that ood uses.

The names are those of etcd's API (``rpc.proto``); 64-bit numbers are strings and bytes are base64,
which msgspec decodes.
"""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec

from ood.cluster.etcd.gateway import NoAnswerError

T = TypeVar("T")


class Header(msgspec.Struct, frozen=True):
    """The header of an etcd response.

    :ivar revision: the store's revision, which each modifying transaction increments.
    """

    revision: int = 0
    cluster_id: int = 0


class KeyValue(msgspec.Struct, frozen=True):
    """An etcd key with its value and metadata.

    :ivar mod_revision: the revision at which it was last set.
    :ivar version: the number of times it was set.
    :ivar lease: the lease with which it expires; 0: none.
    """

    key: bytes
    value: bytes = b""
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class RangeReply(msgspec.Struct, frozen=True):
    """etcd's response to a read of a range of keys."""

    header: Header = Header()
    kvs: tuple[KeyValue, ...] = ()


class _Result(msgspec.Struct, frozen=True):
    response_range: RangeReply | None = None


class TxnReply(msgspec.Struct, frozen=True):
    """etcd's response to a transaction.

    :ivar succeeded: whether all conditions held.
    """

    header: Header = Header()
    succeeded: bool = False
    responses: tuple[_Result, ...] = ()

    def found(self) -> dict[bytes, KeyValue]:
        """Return the keys that the transaction has read."""
        ranges = [one.response_range for one in self.responses if one.response_range]
        return {pair.key: pair for reply in ranges for pair in reply.kvs}


class Event(msgspec.Struct, frozen=True):
    """A change of an etcd key, as a watch reports it; ``type`` is PUT or DELETE."""

    kv: KeyValue
    type: str = "PUT"


class WatchReply(msgspec.Struct, frozen=True):
    """One message of a watch stream.

    :ivar compact_revision: set if the requested revision is no longer available.
    """

    header: Header = Header()
    canceled: bool = False
    compact_revision: int = 0
    cancel_reason: str = ""
    events: tuple[Event, ...] = ()


class LeaseReply(msgspec.Struct, frozen=True):
    """etcd's response about a lease; ``TTL`` is in seconds, 0 if the lease has expired."""

    ID: int = 0
    TTL: int = 0


class Member(msgspec.Struct, frozen=True):
    """A member of an etcd cluster.

    :ivar name: empty until its etcd has started for the first time.
    """

    ID: int
    name: str = ""
    peerURLs: tuple[str, ...] = ()
    clientURLs: tuple[str, ...] = ()
    isLearner: bool = False


class MembersReply(msgspec.Struct, frozen=True):
    """etcd's list of its members; ``member`` is the one that was just added, if any."""

    header: Header = Header()
    members: tuple[Member, ...] = ()
    member: Member | None = None


class Alarm(msgspec.Struct, frozen=True):
    """An alarm that an etcd member has raised.

    :ivar alarm: NOSPACE or CORRUPT.
    """

    memberID: int = 0
    alarm: str = ""


class AlarmsReply(msgspec.Struct, frozen=True):
    """etcd's list of active alarms."""

    alarms: tuple[Alarm, ...] = ()


class StatusReply(msgspec.Struct, frozen=True):
    """An etcd member's response to a status request.

    :ivar errors: includes the alarms of all members, as text.
    """

    header: Header = Header()
    errors: tuple[str, ...] = ()


class KeepAliveReply(msgspec.Struct, frozen=True):
    """etcd's response to the renewal of a lease."""

    result: LeaseReply


def decode_reply(content: bytes | msgspec.Raw, kind: type[T]) -> T:
    """Decode a JSON response from etcd as ``kind``.

    :raises NoAnswerError: the message is truncated, as when etcd exits mid-response.
    """
    try:
        return msgspec.json.decode(content, type=kind, strict=False)  # noqa: TID251 - etcd wrote it
    except msgspec.MsgspecError as error:
        raise NoAnswerError(f"etcd's response can't be read: {error}") from None


# -- conditions and operations of transactions


def revision_equals(key: bytes, revision: int) -> dict[str, Any]:
    """Return the etcd condition that ``key`` was last set at ``revision``; 0: it doesn't exist."""
    return {"key": key, "target": "MOD", "result": "EQUAL", "mod_revision": revision}


def put(key: bytes, value: bytes, lease: int = 0) -> dict[str, Any]:
    """Return the etcd transaction operation that sets ``key``."""
    return {"request_put": {"key": key, "value": value, "lease": lease}}


def delete(key: bytes) -> dict[str, Any]:
    """Return the etcd transaction operation that deletes ``key``."""
    return {"request_delete_range": {"key": key}}


def get(key: bytes) -> dict[str, Any]:
    """Return the etcd transaction operation that reads ``key``."""
    return {"request_range": {"key": key}}


def prefix_end(prefix: bytes) -> bytes:
    """Return the first key after those that begin with ``prefix``, which must not end in 0xff."""
    return prefix[:-1] + bytes([prefix[-1] + 1])
