"""The etcd requests that Patroni may send.

Unknown fields are refused, because etcd also accepts other spellings, such as ``rangeEnd``. The
gateway forwards what it has parsed, never the original text.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec


class Message(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """A request, or a part of one."""

    def walk(self) -> Iterator[Message]:
        """Yield this message and all that it contains."""
        yield self
        for value in msgspec.structs.astuple(self):
            for part in value if isinstance(value, list) else [value]:
                if isinstance(part, Message):
                    yield from part.walk()


class Keyed(Message):
    key: bytes


class Span(Keyed):
    range_end: bytes = b""


class Range(Span):
    serializable: bool = False

    def __post_init__(self) -> None:
        self.serializable = False  # a member without a quorum must not answer


class Delete(Span):
    pass


class Put(Keyed):
    value: bytes = b""
    lease: int = 0


class Compare(Keyed):
    target: str
    create_revision: int | None = None
    mod_revision: int | None = None
    value: bytes | None = None


class Step(Message):
    request_put: Put | None = None
    request_delete_range: Delete | None = None
    request_txn: Transaction | None = None


class Transaction(Message):
    compare: list[Compare]
    success: list[Step]
    failure: list[Step] = []


class WatchedSpan(Span):
    start_revision: int = 0
    filters: tuple[()] = ()


class Watch(Message):
    create_request: WatchedSpan


class Grant(Message):
    TTL: int
    ID: int = 0


class KeepAlive(Message):
    ID: int


BY_PATH: dict[str, type[Message]] = {
    "/v3/kv/range": Range,
    "/v3/kv/put": Put,
    "/v3/kv/deleterange": Delete,
    "/v3/kv/txn": Transaction,
    "/v3/watch": Watch,
    "/v3/lease/grant": Grant,
    "/v3/lease/keepalive": KeepAlive,
}
