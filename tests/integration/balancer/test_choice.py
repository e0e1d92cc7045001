"""Engine selection on this machine."""

from __future__ import annotations

from pathlib import Path

from twisted.internet import reactor
from twisted.internet.task import Clock
from twisted.trial.unittest import TestCase
from zope.interface.verify import verifyObject

from ood.balancer.engines import choose_engine, make_balancer
from ood.balancer.interfaces import IEngineMaker
from ood.balancer.kernel import KernelEngine
from ood.balancer.netlink import IpvsUnavailableError
from ood.common.clock import MonotonicClock
from ood.common.registry import plugins
from ood.errors import InvalidError, UnavailableError


def has_ipvs():
    """Return whether this process may configure IPVS; the table's presence is not enough."""
    try:
        KernelEngine(Clock()).close()
    except UnavailableError:
        return False
    return True


class ChoiceTests(TestCase):
    def setUp(self):
        self.clock = MonotonicClock(reactor)

    def test_error_for_an_unknown_engine_lists_the_valid_ones(self):
        with self.assertRaises(InvalidError) as caught:
            choose_engine("lvs", reactor, self.clock)
        self.assertIn("auto, ipvs, userspace", str(caught.exception))

    def test_auto_falls_back_to_the_relay_without_ipvs(self):
        """Without IPVS, ``auto`` falls back to the relay and ``ipvs`` fails."""
        engine, _ = choose_engine("auto", reactor, self.clock)
        self.addCleanup(engine.close)
        self.assertEqual(engine.name, "ipvs" if has_ipvs() else "userspace")
        if not has_ipvs():
            with self.assertRaises(IpvsUnavailableError) as caught:
                choose_engine("ipvs", reactor, self.clock)
            self.assertIn("balancerEngine", str(caught.exception))

    def test_both_engine_makers_are_found_as_plugins(self):
        """Both engine makers are found as plugins and provide IEngineMaker."""
        makers = plugins(IEngineMaker)
        self.assertEqual(set(makers), {"ipvs", "userspace"})
        for maker in makers.values():
            verifyObject(IEngineMaker, maker)

    async def test_a_whole_service(self):
        """The balancer from make_balancer starts and stops cleanly."""
        balancer = make_balancer(
            "userspace", reactor, self.clock, Path(self.mktemp()), lambda _: None, prober=None
        )
        balancer.startService()
        self.assertEqual(await balancer.configure(()), ())
        await balancer.stopService()
