"""BalancerService against the fake kernel: convergence, draining, drift, health, crashes."""

from __future__ import annotations

from pathlib import Path

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.core.state import Counts, desired_state, server_key, virtual_key
from ood.balancer.engines import SplitBalancer
from ood.balancer.kernel import KernelEngine
from ood.balancer.netlink import IpvsUnavailableError
from ood.balancer.report import DrainingServer
from ood.balancer.service import (
    DRAIN_SECONDS,
    DRIFT_SECONDS,
    RETRY_SECONDS,
    BalancerService,
    OwnedServicesFile,
)
from ood.balancer.userspace import unsupported_features
from ood.errors import InvalidError
from ood.model.schema.services import read_services
from tests.balancer.fakekernel import FakeKernel


def documents(*servers, **fields):
    return [
        {
            "host": "10.0.0.1",
            "port": 80,
            "scheduler": "rr",
            "servers": [{"host": f"10.0.1.{n}", "port": 80, "forwarder": "m"} for n in servers],
            **fields,
        }
    ]


class Prober:
    """A fake health probe that fails for the hosts in ``dead``."""

    def __init__(self):
        self.dead = {}
        self.asked = 0

    def __call__(self, service, server):
        self.asked += 1
        return succeed(self.dead.get(server.host))


class ServiceCase(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.kernel = FakeKernel()
        self.boot, self.record = Path(self.mktemp()), Path(self.mktemp())
        self.boot.write_text("boot one\n")
        self.ports, self.told = {}, []
        self.prober = Prober()
        self.service = self.start()

    def ownership(self):
        return OwnedServicesFile(self.record, self.boot)

    def start(self):
        service = BalancerService(
            KernelEngine(self.clock, lambda: self.kernel),
            self.clock,
            lambda *asked: self.prober(*asked),  # noqa: PLW0108 - tests replace it
            ownership=self.ownership(),
            port_of=self.ports.get,
            on_health=lambda *change: self.told.append(change),
        )
        service.startService()
        self.addCleanup(self.stop, service)
        return service

    def refuse(self, services):
        """Return the error for services that the engine can't carry."""
        with self.assertRaises(InvalidError) as caught:
            SplitBalancer(self.service).check(services)
        return str(caught.exception)

    def stop(self, service):
        if service.running:
            self.successResultOf(service.stopService())

    def configure(self, *args, **fields):
        wanted = read_services(documents(*args, **fields))
        self.assertEqual(self.successResultOf(self.service.configure(wanted)), ())
        return wanted

    def weights(self):
        """Return the servers' weights, keyed by the last octet of their address."""
        return {
            key.address[-1]: server.settings.weight
            for service in self.kernel.services.values()
            for key, server in service.servers.items()
        }

    def busy(self, wanted, number, **counts):
        """Set a server's connection counts in the kernel."""
        server = next(s for s in wanted[0].servers if s.host.endswith(f".{number}"))
        self.kernel.set_counts(virtual_key(wanted[0]), server_key(server), Counts(**counts))


class ConvergenceTests(ServiceCase):
    def test_configuration_is_in_the_kernel_when_the_deferred_fires(self):
        self.configure(1, 2)
        self.assertEqual(self.weights(), {1: 1, 2: 1})

    def test_nothing_before_a_configuration(self):
        """Until it is configured, the service changes nothing, not even services it owns."""
        self.configure(1)
        self.successResultOf(self.service.stopService())
        self.service = self.start()
        self.clock.advance(60)
        self.assertEqual(self.weights(), {1: 1})

    def test_a_leaving_server_drains(self):
        """A removed server is quiesced, and deleted once its connections have closed."""
        wanted = self.configure(1, 2)
        self.busy(wanted, 2, active=1)
        self.configure(1)
        self.assertEqual(self.weights(), {1: 1, 2: 0})
        self.clock.advance(DRAIN_SECONDS)
        self.assertEqual(self.weights(), {1: 1, 2: 0})
        left = DrainingServer("tcp-10_0_0_1-80", "10_0_1_2-80", 1, 29)
        self.assertEqual(self.successResultOf(self.service.draining()), [left])
        self.busy(wanted, 2, inactive=1)
        self.clock.advance(DRAIN_SECONDS)
        self.assertEqual(self.weights(), {1: 1})
        self.assertEqual(self.successResultOf(self.service.draining()), [])

    def test_draining_ends_in_time(self):
        """A draining server is removed at the deadline even if connections remain."""
        wanted = self.configure(1, 2, drain=3)
        self.busy(wanted, 2, active=1)
        self.configure(1, drain=3)
        self.clock.pump([DRAIN_SECONDS] * 2)
        self.assertEqual(self.weights(), {1: 1, 2: 0})
        self.clock.advance(DRAIN_SECONDS)
        self.assertEqual(self.weights(), {1: 1})

    def test_a_service_that_leaves(self):
        """A removed service is deleted after its servers have drained."""
        self.configure(1)
        self.successResultOf(self.service.configure(()))
        self.assertEqual(self.weights(), {1: 0})
        self.clock.advance(DRAIN_SECONDS)
        self.assertEqual(self.kernel.services, {})
        self.assertEqual(self.ownership().load(), {})

    def test_failures_are_told_and_tried_again(self):
        """A step that the kernel rejects is reported and retried until it succeeds."""
        wanted = read_services(documents(1))
        schedulers = self.patch_schedulers(())
        (failure,) = self.successResultOf(self.service.configure(wanted))[:1]
        self.assertIn("lacks the scheduler", failure.reason)
        schedulers.restore()
        self.clock.advance(RETRY_SECONDS)
        self.assertEqual(self.weights(), {1: 1})
        self.assertEqual(self.service.failures, ())

    def patch_schedulers(self, names):
        """Restrict the fake kernel to these schedulers."""
        from tests.balancer import fakekernel as testing

        return self.patch(testing, "SCHEDULERS", names)

    def test_an_engine_that_fails(self):
        """An engine failure is reported to the caller, and the service retries."""
        answers, self.kernel.recv = self.kernel.recv, self.silent
        self.failureResultOf(
            self.service.configure(read_services(documents(1))), IpvsUnavailableError
        )
        self.assertEqual(len(self.flushLoggedErrors(IpvsUnavailableError)), 1)
        self.kernel.recv = answers
        self.clock.advance(RETRY_SECONDS)
        self.assertEqual(self.weights(), {1: 1})

    def silent(self, size):
        self.kernel.lose_answers()
        raise BlockingIOError(11, "Resource temporarily unavailable")

    def test_unsupported_service_is_rejected_with_the_reason(self):
        """A service that the engine does not support is rejected with the reason."""
        (service,) = read_services(documents(1))
        SplitBalancer(self.start()).check([service])
        self.patch(
            self.service.engine, "refusals", lambda services: unsupported_features(gatewayed())
        )
        self.assertIn("only the kernel can forward without masquerading", self.refuse([service]))


def gatewayed():
    server = {"host": "10.0.1.1", "port": 80, "forwarder": "g"}
    (service,) = read_services([{"host": "10.0.0.1", "port": 80, "servers": [server]}])
    return service


class DriftTests(ServiceCase):
    def test_drift_is_put_right_and_counted(self):
        """A server that was removed externally is restored within the drift interval."""
        self.configure(1, 2)
        (service,) = self.kernel.services.values()
        service.servers.popitem()
        self.clock.advance(DRIFT_SECONDS)
        self.assertEqual(self.weights(), {1: 1, 2: 1})
        self.assertEqual(self.service.drift, 1)

    def test_our_own_changes_are_no_drift(self):
        """The service's own changes and draining are not counted as drift."""
        self.configure(1, 2)
        self.configure(1)
        self.clock.pump([DRAIN_SECONDS] * 3)
        self.assertEqual(self.service.drift, 0)


class HealthTests(ServiceCase):
    check = {"type": "tcp", "interval": 2, "retries": 1, "rise": 2}

    def seconds(self, count):
        self.clock.pump([1] * count)

    def test_a_dead_server_leaves_and_comes_back(self):
        """A server is removed after ``retries`` failures and restored after ``rise`` successes."""
        self.configure(1, 2, check=self.check)
        self.prober.dead["10.0.1.2"] = "connection refused"
        self.seconds(1)
        self.assertEqual(self.weights(), {1: 1, 2: 1})
        self.seconds(4)
        self.assertEqual(self.weights(), {1: 1})
        self.prober.dead.clear()
        self.seconds(6)
        self.assertEqual(self.weights(), {1: 1, 2: 1})
        self.assertEqual(self.service.drift, 0)
        names = ("tcp-10_0_0_1-80", "10_0_1_2-80")
        expected = [(*names, False, "connection refused"), (*names, True, "")]
        self.assertEqual(self.told, expected)

    def test_quiesced_dead_server_stays_with_weight_0(self):
        """With on_failure set to quiesce, a dead server stays in the table with weight 0."""
        self.configure(1, 2, check={**self.check, "on_failure": "quiesce"})
        self.prober.dead["10.0.1.1"] = "status 503"
        self.seconds(6)
        self.assertEqual(self.weights(), {1: 0, 2: 1})
        statistics = self.successResultOf(self.service.statistics())
        server = statistics["tcp-10_0_0_1-80"]["servers"]["10_0_1_1-80"]
        self.assertEqual((server["up"], server["check"]), (False, "status 503"))

    def test_what_is_known_survives_other_changes(self):
        """An unrelated configuration change does not bring a dead server back."""
        self.configure(1, 2, check=self.check)
        self.prober.dead["10.0.1.2"] = "dead"
        self.seconds(6)
        self.configure(1, 2, 3, check=self.check)
        self.assertEqual(self.weights(), {1: 1, 3: 1})

    def test_a_probe_that_breaks(self):
        """A probe that raises counts as a failure, and probing continues."""
        self.prober.dead["10.0.1.1"] = "unused"

        def broken(service, server):
            raise ValueError("oops")

        self.prober = broken
        self.configure(1, check=self.check)
        self.seconds(3)
        self.assertEqual(self.weights(), {})
        self.assertGreater(len(self.flushLoggedErrors(ValueError)), 1)

    def test_stopping_the_service_stops_all_probes(self):
        self.configure(1, check=self.check)
        self.seconds(3)
        self.successResultOf(self.service.stopService())
        asked = self.prober.asked
        self.seconds(10)
        self.assertEqual(self.prober.asked, asked)
        self.assertEqual(self.clock.getDelayedCalls(), [])


class RobustnessTests(ServiceCase):
    def test_an_unexpected_error(self):
        """The balancer retries even after a programming error."""
        read = self.service.engine.read
        self.service.engine.read = lambda: fail(KeyError("bug"))
        self.failureResultOf(self.service.configure(read_services(documents(1))), KeyError)
        self.assertEqual(len(self.flushLoggedErrors(KeyError)), 1)
        self.service.engine.read = read
        self.clock.advance(RETRY_SECONDS)
        self.assertEqual(self.weights(), {1: 1})


class AppTests(ServiceCase):
    def test_apps_come_and_go(self):
        """An app is a server while it is running, on its current port."""
        wanted = read_services(
            [{"host": "127.0.0.1", "port": 80, "drain": 0, "servers": [{"app": "shop"}]}]
        )
        self.successResultOf(self.service.configure(wanted))
        for present in ({"shop": 3001}, {"shop": 3002}, {}):
            self.ports.clear()
            self.ports.update(present)
            self.service.wake()
            (service,) = self.kernel.services.values()
            self.assertEqual([key.port for key in service.servers], list(present.values()))
        self.assertIn("loopback", self.refuse(wanted))


class StoppingTests(ServiceCase):
    def test_it_waits_for_what_runs(self):
        """Stopping the service cancels a probe in flight and closes the engine."""
        running = []

        def hang(service, server):
            running.append(Deferred())
            return running[-1]

        self.prober = hang
        self.configure(1, check={"type": "tcp"})
        self.clock.advance(1)
        self.successResultOf(self.service.stopService())
        self.assertTrue(running[0].called)
        self.assertTrue(self.kernel.closed)


class OwnershipTests(ServiceCase):
    def test_a_restart_knows_what_is_ours(self):
        """After a restart, services from the previous run are removed if no longer configured."""
        self.configure(1, drain=0)
        self.successResultOf(self.service.stopService())
        self.service = self.start()
        self.successResultOf(self.service.configure(()))
        self.assertEqual(self.kernel.services, {})

    def test_a_boot_ends_ownership(self):
        """The ownership record is ignored after a reboot, which empties the kernel's table."""
        ownership = self.ownership()
        ownership.save({virtual_key(read_services(documents())[0]): 5})
        self.assertEqual(len(ownership.load()), 1)
        self.boot.write_text("boot two\n")
        self.assertEqual(self.ownership().load(), {})

    def test_a_damaged_record(self):
        """With an unreadable record, no service is considered owned."""
        self.record.write_text("{")
        self.assertEqual(self.ownership().load(), {})

    def test_a_crash_in_the_middle(self):
        """After a crash at any step, a restart converges to either the old or the new config."""
        old = read_services(documents(1, 2, drain=0))
        new = read_services(documents(2, 3, drain=0) + documents(4, drain=0, port=81))
        for after in (old, new):
            for steps in range(6):
                with self.subTest(steps=steps):
                    self.crash(old, new, steps)
                    self.service = self.start()
                    self.successResultOf(self.service.configure(after))
                    found = {
                        key: {k: s.settings for k, s in service.servers.items()}
                        for key, service in self.kernel.services.items()
                    }
                    wanted = {key: dict(s.servers) for key, s in desired_state(after).items()}
                    self.assertEqual(found, wanted)
                    self.successResultOf(self.service.stopService())

    def crash(self, old, new, steps):
        """Configure ``old``, then stop after applying only ``steps`` steps towards ``new``."""
        self.kernel.services.clear()
        service = self.start()
        self.successResultOf(service.configure(old))
        execute = service.engine.execute
        self.patch(service.engine, "execute", lambda planned: execute(planned[:steps]))
        self.successResultOf(service.configure(new))
        self.successResultOf(service.stopService())
