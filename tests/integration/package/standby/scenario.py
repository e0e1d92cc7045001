"""What can happen to a shop with a standby, and what must be true afterwards."""

from __future__ import annotations

import json
import re
import shutil
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby, pairwise
from pathlib import Path

from tests.integration.package.standby.visitors import APP, STORES, Write, visiting
from tests.support.debian import CACHE
from tests.support.hosts import Host
from tests.support.ood import wait_until

FIGURES = CACHE / "standby.txt"
"""Also gets what is printed, which the test runner's workers don't show."""
CLONE = f"staging.{APP}"
CURL, VISITOR = "curl -sSf -m 30", f"-H Host:{APP}"
PATIENCE_SECONDS = 120
LOST_SECONDS_MAX = 30
"""The span of the uploads and sessions that a failover may lose."""
REPACK = """cd /srv; dpkg-deb -R ood.deb package
    echo '# newer' >>$(find package -path '*/systemd/system/ood.service')
    dpkg-deb -Znone -b package ood.deb; rm -r package"""
"""Makes a package that ood takes for a newer one, because a comment in its unit differs."""


def report(line: str) -> None:
    print(line, file=sys.stderr, flush=True)
    with FIGURES.open("a") as file:
        print(line, file=file)


class Scenario:
    """Each step begins and ends with the standby in sync.

    :ivar expected: the acknowledged writes that the shop must have.
    :ivar failed_requests: those of planned events, which needn't end a long run.
    """

    def __init__(self, hosts: Sequence[Host]) -> None:
        self.hosts = hosts
        self.leader, self.standby, self.voter = hosts
        self.expected: list[Write] = []
        self.failed_requests: list[str] = []
        self.writes: list[Write] = []

    # -- observations

    def read(self, what: str, visitor: str = VISITOR) -> set[str]:
        return {*json.loads(self.leader.run(f"{CURL} {visitor} localhost/{what}"))}

    def logs(self) -> str:
        script = """set +e; journalctl -u ood -n 60; timeout 20 ood standby; timeout 20 ood problems
            tail -n 300 /var/lib/ood/databases/postgres-standby-*/log"""
        return "\n".join(f"{host.name}:\n{host.attempt(script).stdout}" for host in self.hosts)

    def wait_until_in_sync(self) -> None:
        def is_in_sync() -> bool:
            done = self.voter.attempt("ood standby --json")
            if not done.stdout.startswith("["):
                return False
            (status,) = json.loads(done.stdout)
            if status["leader"] == self.standby.name:
                self.leader, self.standby = self.standby, self.leader
            return bool(status["inSync"])

        wait_until(is_in_sync, "the standby is in sync", PATIENCE_SECONDS)

    def wait_until_served(self, without: Host | None = None) -> None:
        """Wait for new writes of each kind through each host."""
        first = len(self.writes)
        wanted = {(host, store) for host in self.hosts if host is not without for store in STORES}
        wait_until(
            lambda: wanted <= {(one.entry, one.store) for one in self.writes[first:] if one.host},
            "all visitors are served",
            PATIENCE_SECONDS,
        )

    def assert_jobs_run_on_the_leader(self) -> None:
        jobs = {f"{job} on {self.leader.name}" for job in ("cron", "worker")}
        wait_until(lambda: self.read("jobs") == jobs, str(jobs), PATIENCE_SECONDS)

    def missing(self, visitor: str = VISITOR) -> list[Write]:
        stored = {store: self.read(store, visitor) for store in STORES}
        return [write for write in self.expected if write.id not in stored[write.store]]

    @contextmanager
    def visited(
        self, event: str, down: Host | None = None, *, planned: bool = True
    ) -> Iterator[None]:
        """Have visitors write during the block; check and print what they saw.

        :param down: a host whose own visitors can't expect to be served.
        """
        former = self.leader
        with visiting(self.hosts) as self.writes:
            self.wait_until_served()
            yield
            self.wait_until_served()
        acknowledged = sorted((one for one in self.writes if one.host), key=lambda one: one.at)
        writers = [host for host, _ in groupby(write.host for write in acknowledged)]
        self.expected += acknowledged
        lost = self.missing()
        span = lost[-1].at - lost[0].at if lost else 0
        orders = [one.at for one in acknowledged if one.store == "orders" and one.entry is not down]
        outage = max(later - earlier for earlier, later in pairwise(orders))
        errors = Counter(one.error for one in self.writes if one.error and one.entry is not down)
        counts = Counter(write.store for write in lost)
        report(
            f"{event}: no orders for {outage:.1f} s; {len(acknowledged)} writes acknowledged by "
            f"{', then '.join(writers)}; {errors.total()} failed; lost "
            f"{', '.join(f'{counts[store]} {store}' for store in STORES)} ({span:.1f} s)"
        )
        assert len(writers) == len({*writers}), "two hosts acknowledged writes at once"
        assert not counts["orders"], lost
        assert not (lost and (planned or self.leader is former)), lost
        assert span <= LOST_SECONDS_MAX, lost
        self.assert_kept(former, {write.id for write in lost if write.store == "uploads"})
        self.expected = [write for write in self.expected if write not in lost]
        if planned and errors:
            # By the end of the run, the standby's logs are deleted.
            self.failed_requests.append(f"{event}: {outage:.1f} s, {errors}\n{self.logs()}")

    def assert_kept(self, host: Host, uploads: set[str]) -> None:
        unsynced = f"var/lib/ood/apps/{APP}/unsynced"
        kept = {path.read_text() for path in host.root.glob(f"{unsynced}/files-*/**/uploads/*")}
        assert uploads <= kept, f"{host.name} hasn't kept {uploads - kept}"
        if uploads:
            host.wait_for(f"ood problems 2>&1 | grep /{unsynced}")
        host.run(f"rm -rf /{unsynced}/files-*")

    # -- failures

    def cut_power(self, host: Host) -> None:
        self.survive("power cut", host, host.cut_power, host.boot)

    def partition(self, host: Host) -> None:
        self.survive("partition", host, host.disconnect, host.reconnect)

    def survive(
        self, failure: str, host: Host, fail: Callable[[], None], repair: Callable[[], None]
    ) -> None:
        role = {self.leader: "leader", self.standby: "standby", self.voter: "third voter"}[host]
        with self.visited(f"{failure} of the {role}", host, planned=False):
            fail()
            self.wait_until_served(without=host)
            repair()
            self.wait_until_in_sync()
        self.assert_jobs_run_on_the_leader()

    # -- maintenance

    def add_standby(self) -> None:
        with self.visited("standby add"):
            self.leader.run(f"ood standby add {APP} {self.standby.name}")
            self.wait_until_in_sync()

    def switch(self) -> None:
        """This also shows that the standby has what the previous step did."""
        self.wait_until_in_sync()
        successor = self.standby
        with self.visited("planned switch"):
            self.voter.run(f"ood standby switch {APP}")
            self.wait_until_in_sync()
        assert self.leader is successor

    def reboot(self) -> None:
        host = self.leader
        with self.visited("reboot of the leader", host):
            host.shut_down()
            host.boot()
            self.wait_until_in_sync()

    def update_and_roll_back(self) -> None:
        earlier = [*self.expected]
        for host in self.hosts:
            host.write("/srv/shop/schema.sql", "CREATE TABLE coupons (code text)")
        with self.visited("update with a migration"):
            self.voter.run(f"ood update {APP}")
        assert "coupons" in self.read("tables")
        self.go_back(f"ood rollback {APP} --data --yes", earlier)
        assert "coupons" not in self.read("tables")

    def restore(self) -> None:
        earlier = [*self.expected]
        with self.visited("backup"):
            self.leader.run("ood backup")
        self.go_back(f"ood restore {APP} --yes", earlier)

    def go_back(self, command: str, earlier: list[Write]) -> None:
        """Check that a command drops the latest writes from both copies, and no earlier ones."""
        latest = {write.store: write.id for write in self.expected}
        self.leader.run(command)
        self.expected = earlier
        self.switch()
        for store, dropped in latest.items():
            assert dropped not in self.read(store), f"{command} has left the {store} alone"

    def clone(self) -> None:
        output = self.leader.run(f"ood clone {APP} {CLONE}")
        login = ":".join(re.findall(r"(?:User|Password)  +(\S+)", output))
        visitor = f"-H Host:{CLONE} -u {login}"
        assert not self.missing(visitor)
        self.leader.run(f"{CURL} {visitor} -d '' localhost/orders/cloned")
        assert "cloned" not in self.read("orders")
        self.leader.run(f"ood delete {CLONE} --purge --yes")

    def upgrade_ood(self, package: Path | None = None) -> None:
        for host in self.hosts:
            if package:
                shutil.copy(package, host.root / "srv/ood.deb")
            else:
                host.run(REPACK)
        leader = self.leader
        with self.visited("upgrade of ood"):
            for host in sorted(self.hosts, key=lambda host: host is leader):  # as the guide says
                unit = host.run("systemctl cat ood")
                output = host.run("dpkg -i /srv/ood.deb")
                assert "ood is running" in output, output
                assert host.run("systemctl cat ood") != unit, "ood took it for the same version"
                self.wait_until_in_sync()
        self.switch()

    def remove_standby(self) -> None:
        with self.visited("standby remove"):
            self.voter.run(f"ood standby remove {APP}")
        self.assert_jobs_run_on_the_leader()
        for host in self.hosts:
            host.wait_for("! grep -qs 'bin/patron[i]' /proc/[0-9]*/cmdline")
        self.standby.wait_for(f"! find /var/lib/ood/apps/{APP} | grep uploads/")
