"""Which of the previous service's workers are kept and which are stopped."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.procmon.upgrade import InheritedWorkers, SavedWorker

SERVING = SavedWorker(
    name="site",
    app=App(),
    mode="guard",
    instance=0,
    number=0,
    serial=1,
    token="1",
    pid=101,
    started=0.0,
    outputs={},
    ipc=None,
    own_port=None,
    endpoints=(),
)


class InheritedWorkersTests(SynchronousTestCase):
    def test_restart_under_way(self) -> None:
        """The newest serving worker of each instance is kept; all others are stopped."""
        leaving = [
            replace(SERVING, serial=2, state="draining"),
            replace(SERVING, serial=3, instance=1),
            replace(SERVING, serial=5, held=True),
            replace(SERVING, serial=6, state="launching"),
            replace(SERVING, serial=7, instance=2, mode="cluster"),
        ]
        newer, other = replace(SERVING, serial=4, instance=1), replace(SERVING, name="other")
        inherited_workers = InheritedWorkers((newer, *leaving, SERVING, other))
        found = inherited_workers.take_leaving("site")
        self.assertEqual(sorted(one.serial for one in found), [2, 3, 5, 6, 7])
        self.assertEqual(inherited_workers.take("site", 1), newer)
        self.assertIsNone(inherited_workers.take("site", 1))
        self.assertEqual(inherited_workers.take_rest("site"), [SERVING])
        self.assertEqual(inherited_workers.workers(), [other])
