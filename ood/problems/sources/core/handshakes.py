"""The shortest conversations that show whether a database server works.

Each is a generator: it yields what to send, gets all that has arrived since, and returns a
:class:`HandshakeResult`. Yielding nothing waits for more.
"""

from __future__ import annotations

import hashlib
import re
import struct
from collections.abc import Callable, Generator, Mapping
from typing import NamedTuple

from ood.model.logins import Login


class HandshakeResult(NamedTuple):
    """The outcome of a health-check handshake with a database server.

    :ivar complaint: why the server can't be used; empty if it can.
    :ivar farewell: to send before closing the connection.
    """

    complaint: str = ""
    farewell: bytes = b""


Handshake = Generator[bytes, bytes, HandshakeResult]

WRONG_PROGRAM = "another program answers on its port"
POSTGRES_VERSION = 3 << 16
POSTGRES_UNABLE = (b"53", b"57", b"58")
"""Classes of errors that any client gets: resources, operator intervention, system errors."""
MARIADB_PLUGIN = b"mysql_native_password"
MARIADB_CAPABILITIES = 0x1 | 0x200 | 0x8000 | 0x80000
"""Long passwords, protocol 4.1, its authentication, and plugins."""
MARIADB_CHARSET = 45
MARIADB_QUIT = b"\x01\x00\x00\x00\x01"
MARIADB_UNABLE = frozenset({1040, 1053, 1129, 1135})
"""Too many connections; shutting down; this host is blocked; no thread."""
MARIADB_USER_LIMITS = frozenset({1203, 1226})
"""The app uses all of its connections; the server works."""
MONGODB_MESSAGE = struct.pack("<I", 2013)
"""The operation OP_MSG."""
MONGODB_HELLO = b"\x10isMaster\0\1\0\0\0\x02$db\0\6\0\0\0admin\0\0"
"""The fields of ``{isMaster: 1, $db: "admin"}`` in BSON."""
MONGODB_PRIMARY = b"\x08ismaster\0\1"
REDIS_UNABLE = (b"-LOADING", b"-MISCONF", b"-BUSY", b"-MASTERDOWN", b"-ERR max number")

_MARIADB_HELLO = re.compile(rb"\n[^\0]*\0.{4}(.{8})\0.{18}(.{12})\0([^\0]*)", re.DOTALL)


class NeedsClientError(Exception):
    """ood's handshake can't check a database server, so the engine's client program must."""


def postgres_handshake(login: Login) -> Handshake:
    """Check a PostgreSQL server by starting a login, as pg_isready does.

    The server logs nothing if the login ends at the password.
    """
    words = ("user", login.user, "database", login.database, "")
    body = struct.pack("!I", POSTGRES_VERSION) + "".join(f"{word}\0" for word in words).encode()
    data = yield struct.pack("!I", len(body) + 4) + body
    if data.startswith(b"R"):
        return HandshakeResult()
    if not data.startswith(b"E"):
        return HandshakeResult(WRONG_PROGRAM)
    while not data.endswith(b"\0\0") or len(data) <= 5:
        data = yield b""
    fields = {field[:1]: field[1:] for field in data[5:].split(b"\0")}
    is_unable = fields.get(b"C", b"").startswith(POSTGRES_UNABLE)
    return _complaint(fields.get(b"M", b"")) if is_unable else HandshakeResult()


def mariadb_handshake(login: Login) -> Handshake:
    """Check a MariaDB server by logging in and out.

    The server would block a host after a hundred unfinished handshakes.
    """
    packet = yield from _mariadb_packet(b"")
    hello = _MARIADB_HELLO.match(packet)
    if hello is not None and hello[3] == MARIADB_PLUGIN:
        token = _mariadb_token(login.password.encode(), hello[1] + hello[2])
        body = struct.pack("<IIB23x", MARIADB_CAPABILITIES, 1 << 16, MARIADB_CHARSET)
        body += b"%b\0%c%b%b\0" % (login.user.encode(), len(token), token, MARIADB_PLUGIN)
        packet = yield from _mariadb_packet(len(body).to_bytes(3, "little") + b"\x01" + body)
        if packet.startswith(b"\0"):
            return HandshakeResult(farewell=MARIADB_QUIT)
    code = int.from_bytes(packet[1:3], "little") if packet.startswith(b"\xff") else 0
    if code in MARIADB_UNABLE:
        return _complaint(re.sub(rb"^#.{5}", b"", packet[3:]))
    if code in MARIADB_USER_LIMITS:
        return HandshakeResult()
    raise NeedsClientError


def _mariadb_packet(request: bytes) -> Generator[bytes, bytes, bytes]:
    data = yield request
    while len(data) < 4 + int.from_bytes(data[:3], "little"):
        if data[2:3] not in (b"", b"\0"):
            raise NeedsClientError  # no packet of a handshake is that long
        data = yield b""
    return data[4:]


def _mariadb_token(password: bytes, salt: bytes) -> bytes:
    def sha1(data: bytes) -> bytes:
        return hashlib.sha1(data).digest()  # noqa: S324 - the protocol requires it

    first = sha1(password)
    pairs = zip(first, sha1(salt + sha1(first)), strict=True)
    return bytes(left ^ right for left, right in pairs) if password else b""


def mongodb_handshake(_login: Login) -> Handshake:
    """Check whether a MongoDB server accepts writes, which needs no login."""
    body = struct.pack("<IBI", 0, 0, len(MONGODB_HELLO) + 4) + MONGODB_HELLO
    data = yield struct.pack("<III", len(body) + 16, 1, 0) + MONGODB_MESSAGE + body
    while len(data) < 16:
        data = yield b""
    if data[12:16] != MONGODB_MESSAGE:
        return HandshakeResult(WRONG_PROGRAM)
    while len(data) < int.from_bytes(data[:4], "little"):
        data = yield b""
    return HandshakeResult("" if MONGODB_PRIMARY in data else "it rejects writes")


def redis_handshake(login: Login) -> Handshake:
    """Check a Redis server with AUTH and PING; PING fails while it can't save its data."""
    credentials = [word for word in (login.user, login.password) if word]
    commands = [["AUTH", *credentials], ["PING"]] if login.password else [["PING"]]
    for command in commands:
        words = b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in map(str.encode, command))
        data = yield b"*%d\r\n%b" % (len(command), words)
        if not data.startswith((b"+", b"-")):
            return HandshakeResult(WRONG_PROGRAM)
        while b"\n" not in data:
            data = yield b""
        if data.startswith(REDIS_UNABLE):
            return _complaint(data[1:].partition(b". ")[0])
    return HandshakeResult()


def _complaint(message: bytes) -> HandshakeResult:
    return HandshakeResult(message.decode("utf-8", "replace").strip().rstrip("."))


HANDSHAKES: Mapping[str, Callable[[Login], Handshake]] = {
    "postgres": postgres_handshake,
    "mariadb": mariadb_handshake,
    "mongodb": mongodb_handshake,
    "redis": redis_handshake,
}
