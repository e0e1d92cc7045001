"""Closing a descriptor shared with a site's process never blocks, whatever the site set on it."""

from __future__ import annotations

import os
import socket
import struct

from twisted.trial.unittest import SynchronousTestCase

from ood.net import closing
from ood.net.closing import UntrustedSocket, as_untrusted, close_in_background

HOUR = struct.pack("ii", 1, 3600)
RESET = struct.pack("ii", 1, 0)


class ClosingTests(SynchronousTestCase):
    """Each test has a client socket and the server's end of its connection."""

    def setUp(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.client = socket.create_connection(listener.getsockname())
            self.addCleanup(self.client.close)
            self.sock, _ = listener.accept()
            self.addCleanup(self.sock.close)

    def fill(self) -> int:
        """Fill the send buffer and return the number of bytes that the kernel accepted."""
        self.sock.setblocking(False)
        sent = 0
        try:
            while True:
                sent += self.sock.send(bytes(65_536))
        except BlockingIOError:
            return sent

    def read(self) -> int:
        """Read the client's socket to EOF and return the number of bytes."""
        read = 0
        while data := self.client.recv(1 << 20):
            read += len(data)
        return read

    def test_a_lingering_socket(self) -> None:
        """``close`` returns at once despite SO_LINGER, and the client gets all data and EOF."""
        sent = self.fill()
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, HOUR)
        as_untrusted(self.sock).close()
        self.assertEqual(self.read(), sent)

    def test_a_reset_stays_one(self) -> None:
        """A linger time of zero is kept, so closing still resets the connection."""
        sock = as_untrusted(self.sock)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
        sock.close()
        sock.close()
        self.assertRaises(ConnectionResetError, self.client.recv, 1)

    def test_threads_that_wait(self) -> None:
        """When lingering sockets block all threads, the next close frees a thread."""
        self.patch(closing, "_NO_LINGER", HOUR)  # the site has won the race
        self.patch(closing, "THREADS_MAX", 1)
        closer = closing._Closer()
        self.fill()
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, HOUR)
        closer.close((self.sock.detach(),))
        ours, theirs = socket.socketpair()
        theirs.setblocking(False)
        closer.close((ours.detach(),))
        while True:
            try:
                self.assertEqual(theirs.recv(1), b"")
                break
            except BlockingIOError:  # the thread was woken before it began to block
                closer.close((os.dup(theirs.fileno()),))
        theirs.close()


class HeldTests(SynchronousTestCase):
    def test_what_is_no_socket(self) -> None:
        """Descriptors other than sockets can be closed too."""
        reader, writer = os.pipe()
        close_in_background((writer,))
        self.assertEqual(os.read(reader, 1), b"")
        os.close(reader)

    def test_socket_that_is_already_held_is_returned_unchanged(self) -> None:
        ours, theirs = socket.socketpair()
        theirs.close()
        sock = as_untrusted(ours)
        self.assertIsInstance(sock, UntrustedSocket)
        self.assertIs(as_untrusted(sock), sock)
        sock.close()
