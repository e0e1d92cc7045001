"""Identifies the peer before anything else is exchanged.

The handshake is an ordinary call, so every transport has it. Both sides send protocol version,
cluster, id and incarnation; if the transport knows the peer's certificate, that has to include
the id.
"""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.raft.core.types import Identity, same_log
from ood.raft.errors import HandshakeError
from ood.raft.interfaces import IConnection
from ood.raft.network.wire import HELLO, PROTOCOL_VERSION, Hello, decode_hello, encode

# Time limit of a handshake.
HELLO_SECONDS = 5.0


def check_hello(
    hello: Hello, cluster: str, names: frozenset[str] | None, expected: str | None = None
) -> None:
    """Check a peer's identity.

    :param names: the names in its certificate; ``None`` without one.
    :param expected: the id that was connected to, if known.
    :raises HandshakeError: with the reason, for both sides' logs.
    """
    if hello.version != PROTOCOL_VERSION:
        raise HandshakeError(
            f"{hello.id} speaks version {hello.version} of the protocol, not {PROTOCOL_VERSION}",
            "run the same version of ood.raft on all members",
        )
    if hello.cluster != cluster:
        raise HandshakeError(
            f"{hello.id} belongs to cluster {hello.cluster!r}, not {cluster!r}",
            "check the addresses and the cluster's name",
        )
    if names is not None and hello.id.lower() not in names:
        raise HandshakeError(
            f"the certificate of {hello.id} names {', '.join(sorted(names)) or 'nobody'}",
            "give it one that has its id as a DNS name",
        )
    if expected is not None and hello.id != expected:
        raise HandshakeError(
            f"{hello.id} answers at the address of {expected}", "check the addresses"
        )


def check_origin(hello: Hello, ours: Hello) -> None:
    """Check that a peer has the same log.

    :raises HandshakeError: it is another log, although the cluster's name is the same.
    """
    if not same_log(hello.origin, ours.origin):
        raise HandshakeError(
            f"{hello.id} and {ours.id} have different logs: their clusters were founded separately",
            "start all first members with the same peers, the wrong one with an empty directory",
        )


async def greet(
    connection: IConnection,
    ours: Hello,
    clock: IReactorTime,
    expected: str | None = None,
) -> Hello:
    """Exchange identities; return the peer's.

    :raises HandshakeError: it is the wrong one; the connection is closed.
    """
    try:
        asked: Deferred[bytes] = connection.invoke(HELLO, encode(ours))
        answer = await asked.addTimeout(HELLO_SECONDS, clock, onTimeoutCancel=_no_answer)
        hello = decode_hello(answer)
        check_hello(hello, ours.cluster, getattr(connection, "names", None), expected)
        check_origin(hello, ours)
    except Exception:
        _ = connection.close()
        raise
    return hello


def _no_answer(_: object, seconds: float) -> bytes:
    raise HandshakeError(f"no answer in {seconds:.1f} s", "the process may be paused")


def identity_of(hello: Hello) -> Identity:
    """Return the peer's identity for the core."""
    return Identity(hello.cluster, hello.id, hello.incarnation, hello.origin)
