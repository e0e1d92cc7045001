"""Where a machine of a cluster asks etcd."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.link import endpoints
from ood.model.cluster import Machine

ONE, TWO, THREE = (Machine(name=f"server{n}", address=f"10.0.0.{n}") for n in (1, 2, 3))


class EndpointsTests(SynchronousTestCase):
    """The etcd of each machine answers the others."""

    def test_own_first(self) -> None:
        """The others are asked when its own does not answer."""
        machines = {one.name: one for one in (ONE, TWO, THREE)}
        self.assertEqual(
            endpoints(TWO, machines),
            ("https://10.0.0.2:2018", "https://10.0.0.1:2018", "https://10.0.0.3:2018"),
        )

    def test_removed(self) -> None:
        """A machine that the others have removed does not go on by theirs."""
        machines = {one.name: one for one in (ONE, THREE)}
        self.assertEqual(endpoints(TWO, machines), ("https://10.0.0.2:2018",))
