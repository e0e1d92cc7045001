"""Messages between the service and an edge arrive intact, in order, with their descriptors."""

from __future__ import annotations

import socket

from twisted.internet import reactor
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import TestCase

from ood.net import link
from ood.net.link import MessageLink
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import ProxyState, RuleFiles, Update
from tests.support.descriptors import all_closed


class LinkTests(TestCase):
    """Both ends of a link run on the real reactor."""

    timeout = 60

    def setUp(self) -> None:
        self.came: list[tuple[m.ToProxy, socket.socket | None]] = []
        self.ended: list[str] = []
        here, there = socket.socketpair()
        self.service = self.end(here, m.FROM_PROXY, "service")
        self.edge = self.end(there, m.TO_PROXY, "edge")

    def end(self, sock: socket.socket, decoder: object, name: str) -> MessageLink:
        made: MessageLink = MessageLink(
            reactor,
            Clock(),
            sock,
            decoder=decoder,  # type: ignore[arg-type]
            received=self.received,
            lost=lambda: self.ended.append(name),
        )
        made.start()
        self.addCleanup(made.close)
        return made

    def received(self, message: m.ToProxy, sock: socket.socket | None) -> None:
        if isinstance(message, m.Stop):
            raise ValueError("on purpose")
        self.came.append((message, sock))

    async def until(self, count: int) -> None:
        while len(self.came) + len(self.ended) < count:
            await deferLater(reactor, 0.01, lambda: None)

    async def test_messages_arrive_in_order_with_their_sockets(self) -> None:
        """Small messages and a multi-megabyte one arrive in order, each with its own socket."""
        for number in range(40):
            here, there = socket.socketpair()
            with here, there:
                here.send(b"%d" % number)
                self.service.send(m.Adopt(number), there.fileno())
            self.service.send(m.Pause(number))
        files = RuleFiles({"503": bytes(range(256)) * 100_000})
        update = Update(ProxyState(files={"site": files}))
        self.service.send(update)
        await self.until(81)
        self.assertEqual(self.came[-1][0], update)
        for number in range(40):
            (adopt, sock), (pause, none) = self.came[2 * number : 2 * number + 2]
            self.assertEqual((adopt, pause, none), (m.Adopt(number), m.Pause(number), None))
            assert sock is not None
            with sock:
                self.assertEqual(sock.recv(10), b"%d" % number)

    async def test_invalid_message_closes_both_ends(self) -> None:
        """An invalid message closes the receiving end of the link, and then the sending end."""
        self.service.send(m.Done(1))  # type: ignore[arg-type] - only edges send this
        await self.until(2)
        self.assertEqual(self.ended, ["edge", "service"])
        self.assertEqual(len(self.flushLoggedErrors()), 1)

    async def test_a_failing_receiver(self) -> None:
        """An error in the handler is logged, and the next message is still delivered."""
        self.service.send(m.Stop())
        self.service.send(m.Pause(1))
        await self.until(1)
        self.assertEqual(self.came, [(m.Pause(1), None)])
        self.assertEqual(len(self.flushLoggedErrors(ValueError)), 1)

    async def test_sender_learns_of_a_closed_link_after_the_last_messages(self) -> None:
        """A sender learns of a closed link only later, after the other end's last messages."""
        here, there = socket.socketpair()
        service, edge = self.end(here, m.FROM_PROXY, "service"), self.end(there, m.TO_PROXY, "edge")
        edge.send(m.Done(1))
        edge.close()
        all_closed()
        service.send(m.Resume())
        self.assertEqual(self.ended, [])
        await self.until(2)
        self.assertEqual((self.came, self.ended), ([(m.Done(1), None)], ["service"]))

    async def test_link_is_lost_if_the_other_end_falls_too_far_behind(self) -> None:
        self.patch(link, "QUEUE_MESSAGES_MAX", 2)
        here, there = socket.socketpair()
        self.addCleanup(there.close)
        service = self.end(here, m.FROM_PROXY, "service")
        for _ in range(4):
            service.send(m.Answered(1, text="a" * 1_000_000))
        await self.until(1)
        self.assertEqual(self.ended, ["service"])
