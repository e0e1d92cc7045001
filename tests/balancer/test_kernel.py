"""The kernel engine against the fake kernel: contract, batching and socket errors."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.core.plan import AddServer, AddService, EditServer
from ood.balancer.core.state import ServerKey
from ood.balancer.kernel import STEPS_PER_TURN, KernelEngine
from ood.balancer.netlink import BATCH_REQUESTS, IpvsUnavailableError, NetlinkChannel
from ood.common.netlink import encode_request
from tests.balancer.contract import CONTRACT, PLAIN, RR, SERVICE
from tests.balancer.fakekernel import FakeKernel, acknowledgement, done, encode_family


class ContractTests(SynchronousTestCase):
    """Runs the contract against the fake kernel; tests/integration covers the real one."""


for _name, _clause in CONTRACT.items():

    def _test(self, clause=_clause):
        clause(KernelEngine(Clock(), FakeKernel))

    _test.__doc__ = _clause.__doc__
    setattr(ContractTests, f"test_{_name}", _test)


def add_many(count):
    keys = [ServerKey(bytes([10, 0, n >> 8, n & 255]), 80) for n in range(count)]
    return [AddService(SERVICE, RR), *(AddServer(SERVICE, key, PLAIN) for key in keys)]


class BatchTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.kernel = FakeKernel()
        self.engine = KernelEngine(self.clock, lambda: self.kernel)

    def test_requests_share_datagrams(self):
        """Each batch of requests is sent in one datagram."""
        before = self.kernel.datagrams
        self.successResultOf(self.engine.execute(add_many(2 * BATCH_REQUESTS - 1)))
        self.assertEqual(self.kernel.datagrams - before, 2)

    def test_the_reactor_gets_turns(self):
        """A large plan is executed in chunks, yielding to the reactor in between."""
        working = self.engine.execute(add_many(STEPS_PER_TURN + 1))
        self.assertNoResult(working)
        self.clock.advance(0)
        self.assertEqual(self.successResultOf(working), ())

    def test_closing_leaves_the_table(self):
        """Closing the engine leaves the services in the kernel."""
        self.successResultOf(self.engine.execute(add_many(1)))
        self.successResultOf(self.engine.close())
        self.assertTrue(self.kernel.closed)
        self.assertEqual(len(self.kernel.services), 1)


class PersistenceTests(SynchronousTestCase):
    def test_quiescing_a_server_releases_its_persistent_clients(self):
        """Quiescing a server of a persistent service tells the kernel to release its clients."""
        setting = Path(self.mktemp())
        for timeout, told in ((0, False), (300, True)):
            engine = KernelEngine(Clock(), FakeKernel, setting)
            service = AddService(SERVICE, RR._replace(timeout=timeout))
            self.successResultOf(engine.execute([service, *add_many(1)[1:]]))
            self.successResultOf(engine.read())
            (_, added) = add_many(1)
            quiesced = EditServer(SERVICE, added.server, PLAIN._replace(weight=0))
            self.successResultOf(engine.execute([quiesced]))
            self.assertEqual(setting.exists(), told)
        self.assertEqual(setting.read_text(), "1")


class Scripted:
    """A transport that returns canned answers."""

    def __init__(self, *answers):
        self.answers = list(answers)

    def send(self, data):
        return len(data)

    def recv(self, size):
        if not self.answers:
            raise BlockingIOError(11, "Resource temporarily unavailable")
        return self.answers.pop(0)

    def close(self):
        pass


class UnavailableTests(SynchronousTestCase):
    def test_without_the_module(self):
        """The error for a kernel without ip_vs says to load the module."""
        with self.assertRaises(IpvsUnavailableError) as caught:
            NetlinkChannel(Scripted(acknowledgement(1, 2)), "IPVS")
        self.assertIn("load the module ip_vs", str(caught.exception))

    def test_silent_kernel_causes_an_error_instead_of_a_hang(self):
        with self.assertRaises(IpvsUnavailableError) as caught:
            NetlinkChannel(Scripted(), "IPVS")
        self.assertIn("did not respond", str(caught.exception))

    def test_an_interrupted_dump_is_repeated(self):
        """A dump is repeated if the table changes while it is being read."""
        interrupted = bytearray(done(2))
        interrupted[6:8] = (2 | 0x10).to_bytes(2, "little")
        row = encode_request(28, 1, 0x10 | 2, 2, b"")
        again = encode_request(28, 1, 2, 3, b"")
        transport = Scripted(encode_family(1, "IPVS", 28), row, done(2), again, done(3))
        channel = NetlinkChannel(transport, "IPVS")
        answers = channel.ask(4, 0x300)
        self.assertEqual([answer.sequence for answer in answers], [3])
