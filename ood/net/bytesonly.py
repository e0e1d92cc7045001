"""Unix streams from an app's process, which may send unexpected descriptors.

The kernel closes descriptors that are not received. The reader has to wait for that if one is a
socket that lingers (:mod:`ood.net.closing`).
"""

from __future__ import annotations

import socket

from ood.net.closing import UntrustedSocket, close_in_background
from ood.net.fdchannel import ANCILLARY_BYTES, descriptors_in
from ood.net.listen import RawSocket

SO_PASSRIGHTS = 83
"""Whether descriptors can be sent to a socket (Linux 6.16); Python has no name for it."""


class BytesOnlySocket(UntrustedSocket):
    """A Unix stream that yields only bytes, and discards descriptors."""

    def recv(self, bufsize: int, flags: int = 0, /) -> bytes:
        flags |= socket.MSG_CMSG_CLOEXEC
        data, ancillary, _, _ = self.recvmsg(bufsize, ANCILLARY_BYTES, flags)
        if ancillary:
            close_in_background(descriptors_in(ancillary))
        return data


def as_bytes_only(sock: RawSocket) -> BytesOnlySocket:
    """Convert a Unix socket to one that discards received descriptors; detach the original."""
    timeout = sock.gettimeout()
    converted = BytesOnlySocket(int(sock.family), int(sock.type), sock.proto, sock.detach())
    converted.settimeout(timeout)
    return converted


def refuse_descriptors(sock: RawSocket) -> RawSocket:
    """Return ``sock``, set up to reject or discard file descriptors that its peer sends.

    Call this before giving away the other end.
    """
    try:
        sock.setsockopt(socket.SOL_SOCKET, SO_PASSRIGHTS, 0)
    except OSError:
        return as_bytes_only(sock)
    return sock
