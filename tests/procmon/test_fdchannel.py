"""The stream that carries descriptors."""

from __future__ import annotations

import array
import os
import resource
import socket

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.net.fdchannel import QUEUE_MESSAGES_MAX, FdChannel, close_all
from tests.support.descriptors import open_descriptors


class Reactor:
    """A fake reactor that records its readers and writers."""

    def __init__(self) -> None:
        self.readers: set[object] = set()
        self.writers: set[object] = set()
        self.addReader = self.readers.add
        self.removeReader = self.readers.discard
        self.addWriter = self.writers.add
        self.removeWriter = self.writers.discard


class FdChannelTests(SynchronousTestCase):
    """An FdChannel whose peer is a plain socket."""

    def setUp(self) -> None:
        ours, self.peer = socket.socketpair()
        self.peer.setblocking(False)
        self.addCleanup(self.peer.close)
        self.reactor = Reactor()
        self.got: list[tuple[bytes, int]] = []
        self.lost = 0
        self.blocked: list[bool] = []
        self.channel = FdChannel(self.reactor, Clock(), ours, self.received, self.gone)  # type: ignore[arg-type]
        self.channel.blocked_changed = self.blocked.append
        self.addCleanup(self.channel.close)
        self.channel.start()

    def received(self, data: bytes, descriptors: list[int]) -> None:
        self.got.append((data, len(descriptors)))
        close_all(descriptors)

    def gone(self) -> None:
        self.lost += 1

    def take(self) -> tuple[bytes, int]:
        """Read one message at the other end; count its descriptors."""
        data, ancillary, _, _ = self.peer.recvmsg(100, 100)
        count = 0
        for _, _, raw in ancillary:
            for descriptor in array.array("i", raw):
                os.close(descriptor)
                count += 1
        return data, count

    def test_bytes_and_a_descriptor_can_be_sent_and_received(self) -> None:
        self.assertTrue(self.channel.send(b"ab", self.peer.fileno()))
        self.assertEqual(self.take(), (b"ab", 1))
        rights = array.array("i", [self.peer.fileno()])
        self.peer.sendmsg([b"xyz"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, rights)])
        self.channel.doRead()
        self.assertEqual(self.got, [(b"xyz", 1)])

    def fill(self) -> int:
        """Send until the peer's buffer is full; return how many messages it took."""
        count = 0
        while not self.channel.blocked:
            self.assertTrue(self.channel.send(b"%06d" % count, self.peer.fileno()))
            count += 1
        return count

    def test_descriptors_do_not_block(self) -> None:
        """A sent socket is made non-blocking, so a slow client can't stall the receiver."""
        one, other = socket.socketpair()
        self.addCleanup(one.close)
        self.addCleanup(other.close)
        self.assertTrue(os.get_blocking(one.fileno()))
        self.assertTrue(self.channel.send(b"x", one.fileno()))
        self.assertFalse(os.get_blocking(one.fileno()))

    def test_messages_are_queued_in_order_up_to_a_limit(self) -> None:
        """While the peer isn't reading, messages are queued in order, up to a limit."""
        if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < QUEUE_MESSAGES_MAX * 2:
            self.skipTest("this user may not open enough files (ulimit -Hn)")
        count = filled = self.fill()
        self.assertEqual(self.blocked, [True])
        self.assertIn(self.channel, self.reactor.writers)
        while self.channel.send(b"%06d" % count, self.peer.fileno()):
            count += 1
        waiting = count - filled + 1  # the last message of fill() is the first in the queue
        self.assertEqual(waiting, QUEUE_MESSAGES_MAX)
        for number in range(count):
            while True:
                try:
                    self.assertEqual(self.take(), (b"%06d" % number, 1))
                    break
                except BlockingIOError:
                    self.channel.doWrite()
        self.assertEqual(self.blocked, [True, False])
        self.assertNotIn(self.channel, self.reactor.writers)

    def test_closing_also_closes_queued_descriptors(self) -> None:
        """Closing the channel closes queued descriptors and doesn't report a lost connection."""
        before = open_descriptors()
        self.fill()
        self.assertGreater(open_descriptors(), before)
        self.channel.close()
        self.assertEqual(open_descriptors(), before - 1)
        self.assertEqual((self.lost, self.reactor.readers, self.reactor.writers), (0, set(), set()))
        self.assertFalse(self.channel.send(b"x"))

    def test_end_of_the_stream_is_reported_once(self) -> None:
        self.peer.close()
        self.channel.doRead()
        self.channel.connectionLost(None)  # type: ignore[arg-type]
        self.assertEqual(self.lost, 1)

    def test_too_many_descriptors(self) -> None:
        """A message with too many descriptors closes the channel and leaks none."""
        before = open_descriptors()
        rights = array.array("i", [self.peer.fileno()] * 40)
        self.peer.sendmsg([b"x"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, rights)])
        self.channel.doRead()
        self.assertEqual((self.lost, self.got), (1, []))
        self.assertEqual(open_descriptors(), before - 1)
