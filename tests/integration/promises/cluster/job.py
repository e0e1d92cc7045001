"""A job that runs every few seconds, on one machine."""

from __future__ import annotations

import json
import shutil

from tests.integration.promises.cluster.registry import JOB, SLOT_SECONDS
from tests.integration.promises.cluster.servers import Cluster
from tests.integration.promises.server import RECOVERY_SECONDS
from tests.integration.promises.sites import SOURCE
from tests.support.machines import Machine
from tests.support.ood import wait_until

NAME = "tick"


class Job:
    """:ivar machine: the machine that is to run it."""

    def __init__(self, cluster: Cluster, machine: Machine) -> None:
        self._cluster = cluster
        self.machine = machine

    def add(self) -> None:
        source = self._cluster.elsewhere / "sources" / NAME
        source.mkdir(parents=True)
        for name in ("claim.js", "settings.js"):
            shutil.copy(SOURCE / name, source)
        (source / "job.js").write_text(f'require("./claim").claim("{JOB}");\n')
        (source / "site.json").write_text(json.dumps({"apps": {}, **self._cluster.site_settings}))
        options = ("--script", "job.js", "--schedule", f"*/{SLOT_SECONDS} * * * * *")
        self._cluster.ood(
            self.machine, "init", NAME, str(source), *options, "--env", f"SITE_APP={NAME}"
        )

    def wait_for_two_runs(self) -> None:
        """Wait until it runs regularly on its machine, so that an extra run can't pass for late."""

        def runs() -> int:
            return sum(run.machine == self.machine.name for run in self._cluster.registry.runs)

        wanted = runs() + 2
        wait_until(lambda: runs() >= wanted, f"{self.machine.name} runs the job", RECOVERY_SECONDS)
