"""The etcd endpoints that a cluster machine uses."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.link import etcd_endpoints
from ood.model.cluster.members import Machine

ONE, TWO, THREE = (Machine(name=f"server{n}", address=f"10.0.0.{n}") for n in (1, 2, 3))


class EndpointsTests(SynchronousTestCase):
    def test_machine_tries_its_own_etcd_first(self) -> None:
        """A machine tries its own etcd first, then the others'."""
        machines = {one.name: one for one in (ONE, TWO, THREE)}
        self.assertEqual(
            etcd_endpoints(TWO, machines),
            ("https://10.0.0.2:2018", "https://10.0.0.1:2018", "https://10.0.0.3:2018"),
        )

    def test_removed_machine_does_not_fall_back_to_the_others(self) -> None:
        """A machine that has been removed does not fall back to the others' etcd."""
        machines = {one.name: one for one in (ONE, THREE)}
        self.assertEqual(etcd_endpoints(TWO, machines), ("https://10.0.0.2:2018",))
