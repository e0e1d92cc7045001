"""With keep-alive clients, every worker gets its share of requests, through the whole service."""

from __future__ import annotations

import shutil

from twisted.trial.unittest import SynchronousTestCase

from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, wait_until

CLIENTS = 48
ENOUGH = 400
"""Requests per sample: enough that chance alone doesn't make the shares uneven."""
FAIR = 0.5
"""Each worker must get more than this fraction of the average."""


class Shares:
    """Requests per worker since the last complete sample."""

    def __init__(self, service: RunningOod, workers: int) -> None:
        self._service = service
        self._workers = workers
        self._before = self._counts()

    def _counts(self) -> dict[int, int]:
        workers = self._service.json("status", "site")["workers"]
        return {one["pid"]: one["requests"] for one in workers if one["state"] == "online"}

    def fair(self) -> bool:
        """Return whether every worker had its share of the latest sample."""
        counts = self._counts()
        new = [count - self._before.get(pid, 0) for pid, count in counts.items()]
        if sum(new) < ENOUGH:
            return False
        self._before = counts
        return len(new) == self._workers and min(new) > FAIR * sum(new) / len(new)


class RebalancingTests(SynchronousTestCase):
    """The clients never reconnect."""

    if shutil.which("node") is None:
        skip = "there is no node"

    def test_scale_and_restart(self) -> None:
        """Workers that were added or replaced get requests, and no client notices."""
        with RunningOod() as service:
            service.add_script("site", SERVER, "--instances", "2")
            load = Load(service.http_port, CLIENTS, short=0)
            load.start()
            try:
                wait_until(lambda: load.requests > CLIENTS, "the load runs")
                service.ood("scale", "site", "4")
                wait_until(Shares(service, 4).fair, "new workers have their part")
                service.ood("restart", "site")
                wait_until(Shares(service, 4).fair, "each worker has its part after a restart")
            finally:
                load.stop()
        self.assertEqual(([], 0), (load.failures[:5], load.closes), load.requests)
