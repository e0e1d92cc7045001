"""A change to the L4 services is both stored and applied, or neither."""

from __future__ import annotations

from twisted.internet.defer import fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.balancer.admin import Layer4Admin
from ood.balancer.engines import SplitBalancer
from ood.balancer.interfaces import ILayer4Admin
from ood.balancer.kernel import KernelEngine
from ood.balancer.service import BalancerService
from ood.balancer.userspace import unsupported_features
from ood.errors import ConflictError, InvalidError, StoreError
from ood.model.schema.services import ParseOptions, read_services
from ood.model.services import ANY_FORWARDER
from tests.balancer import fakekernel as testing
from tests.balancer.fakekernel import FakeKernel


def services(*ports, scheduler="rr"):
    return read_services([{"host": "10.0.0.1", "port": p, "scheduler": scheduler} for p in ports])


class UserspaceBalancer:
    """Accepts only services that the relay supports."""

    def check(self, services):
        faults = [fault for service in services for fault in unsupported_features(service)]
        if faults:
            raise InvalidError(faults)


class Layer4Tests(SynchronousTestCase):
    def setUp(self):
        self.kernel = FakeKernel()
        clock = Clock()
        engine = KernelEngine(clock, lambda: self.kernel)
        self.balancer = SplitBalancer(BalancerService(engine, clock, lambda *_: succeed(None)))
        self.balancer.startService()
        self.addCleanup(lambda: self.successResultOf(self.balancer.stopService()))
        self.kept = ()
        self.layer4 = Layer4Admin(self.balancer, lambda: self.kept, self.commit)
        verifyObject(ILayer4Admin, self.layer4)

    def commit(self, wanted):
        self.kept = wanted
        return succeed(None)

    def ports(self):
        return sorted(key.port for key in self.kernel.services)

    def test_change_is_in_store_and_kernel_when_its_deferred_fires(self):
        self.successResultOf(self.layer4.replace(services(80, 81)))
        self.assertEqual(([s.port for s in self.layer4.services()], self.ports()), ([80, 81],) * 2)
        self.assertIn("tcp-10_0_0_1-80", self.successResultOf(self.layer4.statistics()))

    def test_a_store_that_fails(self):
        """A change that can't be stored is not applied."""
        self.commit = lambda wanted: fail(StoreError("the disk is full"))
        self.layer4 = Layer4Admin(self.balancer, lambda: self.kept, self.commit)
        self.failureResultOf(self.layer4.replace(services(80)), StoreError)
        self.assertEqual(self.ports(), [])

    def test_an_engine_that_refuses(self):
        """A change that fails even in part is rolled back and not stored."""
        self.successResultOf(self.layer4.replace(services(80)))
        self.patch(testing, "SCHEDULERS", ("rr",))
        wanted = services(80) + services(81, scheduler="wrr")
        failure = self.failureResultOf(self.layer4.replace(wanted), ConflictError)
        self.assertIn("nothing was changed: add tcp 10.0.0.1:81 (wrr)", str(failure.value))
        self.assertEqual((self.kept, self.ports()), (services(80), [80]))

    def test_server_without_a_forwarder_gets_a_supported_one(self):
        """A server with no forwarder specified gets one that the engine supports."""
        for balancer, forwarder in ((self.balancer, "m"), (UserspaceBalancer(), "r")):
            layer4 = Layer4Admin(balancer, lambda: (), self.commit)
            completed = layer4.with_default_forwarders(self.open_service({}))
            self.assertEqual(completed.servers[0].forwarder, forwarder)

    def open_service(self, *servers):
        servers = [{"host": f"10.0.1.{n}", "port": 80, **one} for n, one in enumerate(servers)]
        service = {"host": "10.0.0.1", "port": 80, "servers": servers}
        (read,) = read_services([service], leniency=ParseOptions(forwarder=ANY_FORWARDER))
        return read

    def test_like_the_others(self):
        """An added server inherits the forwarder of the existing servers."""
        for forwarder in ("g", "i", "m"):
            wanted = self.open_service({"forwarder": forwarder}, {"forwarder": "auto"})
            completed = self.layer4.with_default_forwarders(wanted)
            self.assertEqual([one.forwarder for one in completed.servers], [forwarder] * 2)

    def test_what_an_engine_refuses(self):
        """An unsupported service is rejected, but one already stored does not block changes."""
        relayed = read_services([{"host": "10.0.0.1", "port": 80, "proxy_protocol": 1}])
        self.failureResultOf(self.layer4.replace(relayed), InvalidError)
        self.assertEqual(self.kept, ())
        self.kept = relayed
        self.successResultOf(self.layer4.replace(relayed + services(81)))
        self.assertEqual(self.kept, relayed + services(81))

    def test_failing_service_does_not_block_changes_to_others(self):
        schedulers = self.patch(testing, "SCHEDULERS", ("rr",))
        broken = services(81, scheduler="wrr")
        self.successResultOf(self.balancer.configure(broken))
        self.kept = broken
        self.successResultOf(self.layer4.replace(broken + services(82)))
        self.assertEqual(self.ports(), [82])
        schedulers.restore()
