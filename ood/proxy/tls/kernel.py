"""TLS records in the kernel (kTLS), so that a socket can be handed off to a worker.

OpenSSL does the handshake in memory. It gets a single record at a time, so that it never reads what
follows the client's last message, which the kernel has to decrypt.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Mapping
from contextlib import closing

from OpenSSL import SSL

from ood.net.ktls import SOL_TLS
from ood.net.listen import RawSocket
from ood.proxy.core.ktls import (
    CIPHERS,
    CLIENT_SECRET,
    SERVER_SECRET,
    Cipher,
    KtlsKeys,
    dummy_keys,
    tls12_keys,
    tls13_keys,
)

RECORD_BYTES_MAX = 16_640
"""The longest record: 16 KiB, and the overhead of encryption."""
FLIGHT_BYTES = 1 << 17
"""More than a server ever sends at once in a handshake: its certificates have some KB."""

_TCP_ULP = 31
_TLS_TX, _TLS_RX = 1, 2
_HEADER_BYTES = 5
_KINDS = frozenset((20, 21, 22, 23))
_DONTWAIT = socket.MSG_DONTWAIT
_LOOPBACK = "127.0.0.1"
_PROBED: Mapping[str, str] = {
    "TLS_AES_128_GCM_SHA256": "AES-128-GCM",
    "TLS_AES_256_GCM_SHA384": "AES-256-GCM",
    "TLS_CHACHA20_POLY1305_SHA256": "ChaCha20-Poly1305",
}


class KtlsSupport:
    """The kernel's kTLS capabilities.

    :ivar ciphers: numbers of the supported ciphers.
    :ivar why_not: why there are none; empty if there are some.
    """

    def __init__(self, ciphers: frozenset[int], why_not: str = "") -> None:
        self.ciphers = ciphers
        self.why_not = why_not

    def __bool__(self) -> bool:
        return bool(self.ciphers)


def probe_ktls() -> KtlsSupport:
    """Find the ciphers that kernel TLS supports, by trying them on a loopback connection.

    For root the kernel loads its module.
    """
    supported = set()
    try:
        for name in _PROBED:
            cipher = CIPHERS[name]
            if _supports(cipher):
                supported.add(cipher.number)
    except OSError as error:
        if error.errno == errno.ENOENT:
            return KtlsSupport(frozenset(), "the tls module is not loaded, or was not built")
        return KtlsSupport(frozenset(), error.strerror or str(error))
    return KtlsSupport(frozenset(supported), "" if supported else "it supports none of the ciphers")


def _supports(cipher: Cipher) -> bool:
    """Test one cipher; raises OSError if the kernel has no TLS at all."""
    with (
        closing(socket.create_server((_LOOPBACK, 0))) as listening,
        closing(socket.create_connection(listening.getsockname(), 1)) as ours,
    ):
        ours.setsockopt(socket.IPPROTO_TCP, _TCP_ULP, b"tls")
        keys = dummy_keys(cipher)
        try:
            _set_keys(ours, KtlsKeys(keys, keys))
        except OSError:
            return False
        return True


def describe_support(support: KtlsSupport) -> str:
    """Return a human-readable summary of the kernel's TLS support."""
    if not support:
        return (
            f"the kernel can't do TLS: {support.why_not} (modprobe tls); ood does the encryption "
            "itself"
        )
    names = ", ".join(
        text for name, text in _PROBED.items() if CIPHERS[name].number in support.ciphers
    )
    return f"the kernel encrypts after the handshake, with {names}"


def keep_secrets(connection: SSL.Connection, line: bytes) -> None:
    """A context's keylog callback that stores a connection's secrets for the kernel."""
    kept = connection.get_app_data()
    if kept is None:
        return
    label, _, rest = line.partition(b" ")
    if label in (CLIENT_SECRET, SERVER_SECRET):
        kept[label] = bytes.fromhex(rest.rpartition(b" ")[2].decode("ascii"))


class KernelHandshake:
    """A server's TLS handshake, done in memory so that kernel TLS can take over afterwards.

    :param settings: its keylog callback must be :func:`keep_secrets`.
    """

    def __init__(self, settings: SSL.Context, sock: RawSocket, support: KtlsSupport) -> None:
        self._sock = sock
        self._support = support
        self._secrets: dict[bytes, bytes] = {}
        self._input = b""
        self._wanted = _HEADER_BYTES
        self._unsent = b""
        self._sent = b""
        self._last_flight = b""
        self._done = False
        self.connection = SSL.Connection(settings, None)
        self.connection.set_app_data(self._secrets)
        self.connection.set_accept_state()

    def step(self) -> None:
        """Continue as far as possible, like ``do_handshake``; raises the same exceptions."""
        self._flush()
        while not self._done:
            self._read()
            try:
                self.connection.do_handshake()
                self._done = True
            except SSL.WantReadError:
                pass
            finally:
                self._take_output()
            self._flush()

    def _read(self) -> None:
        """Pass the next record to OpenSSL, without anything that follows it."""
        while len(self._input) < self._wanted:
            try:
                data = self._sock.recv(self._wanted - len(self._input), _DONTWAIT)
            except BlockingIOError:
                raise SSL.WantReadError from None
            except OSError as error:
                raise SSL.SysCallError(error.errno, error.strerror) from None
            if not data:
                raise SSL.SysCallError(-1, "Unexpected EOF")
            self._input += data
            if len(self._input) == self._wanted == _HEADER_BYTES:
                self._wanted += self._length()
        self.connection.bio_write(self._input)
        self._input, self._wanted = b"", _HEADER_BYTES

    def _length(self) -> int:
        length = int.from_bytes(self._input[3:5], "big")
        if self._input[0] not in _KINDS or not 0 < length <= RECORD_BYTES_MAX:
            raise SSL.Error([("ood", "", "no TLS record")])
        return length

    def _take_output(self) -> None:
        try:
            out = self.connection.bio_read(FLIGHT_BYTES)
        except SSL.WantReadError:
            return
        if self._done:
            self._last_flight = out
        self._sent += out
        self._unsent += out
        self._flush(wait=False)

    def _flush(self, *, wait: bool = True) -> None:
        while self._unsent:
            try:
                sent = self._sock.send(self._unsent, _DONTWAIT)
            except BlockingIOError:
                if wait:
                    raise SSL.WantWriteError from None
                return
            except OSError as error:
                raise SSL.SysCallError(error.errno, error.strerror) from None
            self._unsent = self._unsent[sent:]

    def install(self) -> bool:
        """Switch to kernel TLS; return False if OpenSSL has to continue.

        That is no error: the client has chosen an unsupported cipher, or closed its side.
        """
        cipher = CIPHERS.get(self.connection.get_cipher_name() or "")
        if cipher is None or cipher.number not in self._support.ciphers:
            self.keep_openssl()
            return False
        keys = self._keys(cipher)
        try:
            self._sock.setsockopt(socket.IPPROTO_TCP, _TCP_ULP, b"tls")
        except OSError:
            self.keep_openssl()
            return False
        _set_keys(self._sock, keys)
        return True

    def _keys(self, cipher: Cipher) -> KtlsKeys:
        connection = self.connection
        if connection.get_protocol_version_name() == "TLSv1.3":
            return tls13_keys(cipher, self._secrets, self._last_flight)
        return tls12_keys(
            cipher,
            connection.master_key() or b"",
            connection.server_random() or b"",
            connection.client_random() or b"",
            self._sent,
        )

    def keep_openssl(self) -> None:
        """Let OpenSSL use the socket directly."""
        self._secrets.clear()
        library = SSL._lib  # type: ignore[attr-defined]
        if library.SSL_set_fd(self.connection._ssl, self._sock.fileno()) != 1:
            raise SSL.Error([("ood", "", "the socket can't be used")])
        self._sock.setblocking(False)


def _set_keys(sock: RawSocket, keys: KtlsKeys) -> None:
    sock.setsockopt(SOL_TLS, _TLS_TX, keys.sending)
    sock.setsockopt(SOL_TLS, _TLS_RX, keys.receiving)
