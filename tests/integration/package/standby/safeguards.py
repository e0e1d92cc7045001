"""Failures in which Patroni alone would lose rows, or leave the standby behind."""

from __future__ import annotations

import json
import re

from tests.integration.package.standby.scenario import CURL, PATIENCE_SECONDS, VISITOR, Scenario
from tests.integration.package.standby.visitors import APP
from tests.support.hosts import Host
from tests.support.ood import wait_until

INSTANCE = "/var/lib/ood/databases/postgres-standby-*"
PATRONI = f"$(ps -o pid=,comm= --ppid $(cut -d' ' -f1 {INSTANCE}/pid) | sed -n 's/patroni//p')"
OOD = "$(systemctl show -P MainPID ood)"
PSQL = f"runuser -u postgres -- psql -At -h {INSTANCE}/data -p 2100"
AWAIT_LOGIN = """import json, time
while "standby" not in str(json.load(open("/var/lib/ood/databases.json"))["apps"]):
    time.sleep(0.01)"""


def kill_patroni(scenario: Scenario) -> None:
    """Patroni stays down, because ood hangs."""
    _fence(scenario, "death of Patroni", "KILL")


def freeze_patroni(scenario: Scenario) -> None:
    _fence(scenario, "hang of Patroni and ood", "STOP")


def _fence(scenario: Scenario, event: str, signal: str) -> None:
    host = scenario.leader

    def fail() -> None:
        host.run(f"{PSQL} -c 'SELECT 1'; kill -STOP {OOD}; kill -{signal} {PATRONI}")
        scenario.standby.wait_for(f"{PSQL} -c 'SELECT pg_is_in_recovery()' | grep -x f")

    def repair() -> None:
        assert host.attempt(f"{PSQL} -c 'SELECT 1'").returncode, "there are two primaries"
        host.run(f"kill -CONT {OOD}")

    scenario.survive(event, host, fail, repair)


def _problem_kinds(host: Host) -> set[str]:
    answer = json.loads(host.run("ood problems --json 2>/dev/null || [ $? = 3 ]"))
    return {problem["kind"] for problem in answer["problems"]}


def outrun_standby(scenario: Scenario) -> None:
    """The leader alerts, and the standby is copied anew if the WAL that it needs is gone."""
    leader, standby = scenario.leader, scenario.standby
    # Asking makes ood look now; its next poll might take this fault for the rest of the last one.
    wait_until(lambda: "standby" not in _problem_kinds(leader), "all is well", PATIENCE_SECONDS)
    standby.run("systemctl stop ood")
    segments = "-c 'SELECT txid_current()' -c 'SELECT pg_switch_wal()' " * 140
    leader.run(f"{PSQL} {segments} -c CHECKPOINT")
    leader.wait_for("ood problems | tr -s '\\n ' ' ' | grep 'respond. .* runs on .* not in sync'")
    assert "standby" not in _problem_kinds(leader), "one cause, two alerts"
    assert "not in sync" in leader.attempt(f"ood standby switch {APP}").stdout
    standby.run("systemctl start ood")
    standby.wait_for("journalctl -u ood | grep anew")
    scenario.switch()


def lose_returning_standby(scenario: Scenario) -> None:
    """The standby fails after commits began to wait for it, and before Patroni recorded that."""
    leader, standby = scenario.leader, scenario.standby
    is_awaited = f"{PSQL} -c 'SHOW synchronous_standby_names' | grep -q ."
    standby.run("systemctl stop ood")
    leader.wait_for(f"! {is_awaited}")
    standby.run("systemctl start --no-block ood")
    leader.run(f"until {is_awaited}; do sleep 0.05; done; kill -STOP {PATRONI}")
    standby.cut_power()
    disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication"
    leader.run(f"{PSQL} -c '{disconnect}'; kill -CONT {PATRONI}")
    leader.run(f"{CURL} {VISITOR} -d '' localhost/orders/alone")
    standby.boot()
    scenario.switch()
    assert "alone" in scenario.read("orders")


def interrupt_adding(scenario: Scenario) -> None:
    """ood crashes as soon as the app's login has moved to the new instance."""
    leader = scenario.leader
    with scenario.visited("crash during standby add", planned=False):
        leader.run(
            f"""ood standby add {APP} {scenario.standby.name} &
            timeout {PATIENCE_SECONDS} python3 -c '{AWAIT_LOGIN}'; kill -KILL {OOD}; wait"""
        )
        for host in (leader, scenario.standby):
            host.wait_for(f"! ls -d {INSTANCE}")


def choose_stale_copy(scenario: Scenario) -> None:
    """A standby that has missed a commit takes over only on command; the newer copy is kept."""
    leader, stale = scenario.leader, scenario.standby
    stale.run("systemctl stop ood")
    leader.run(f"{CURL} {VISITOR} -d '' localhost/orders/abandoned")
    leader.cut_power()
    stale.run("systemctl start ood")
    stale.wait_for("ood problems | grep 'remove .* --force'")
    assert stale.run(f"{PSQL} -c 'SELECT pg_is_in_recovery()'").endswith("t\n")
    stale.wait_for(f"ood standby remove {APP} --force --yes || [ $? = 3 ]")  # the leader is down
    scenario.leader, scenario.standby = stale, leader
    assert not [write for write in scenario.missing() if write.store == "orders"]
    leader.boot()
    dump = f"ood database | grep former.{APP}; {PSQL} shop_example -c 'TABLE orders'"
    leader.wait_for(f"{dump} | grep abandoned")
    leader.wait_for(f"{CURL} {VISITOR} localhost/orders")


def recreate_cluster(scenario: Scenario) -> None:
    """A stale standby that starts first in a new cluster must not lead. This ends the cluster."""
    leader, stale = scenario.leader, scenario.standby
    stale.shut_down()
    leader.run(f"{CURL} {VISITOR} -d '' localhost/orders/unreplicated")
    scenario.voter.cut_power()
    leader.cut_power()
    stale.boot()
    stale.run(f"ood cluster leave --force; ood cluster create --address {stale.address}")
    stale.wait_for("ood standby | grep recreated")
    leader.boot()
    (join,) = re.findall(r"ood cluster join .*--token \S+", stale.run("ood cluster invite"))
    leader.run(f"ood cluster leave --force; {join} --address {leader.address} --apps keep")
    for host in (stale, leader):
        assert host.attempt(f"{PSQL} -c 'SELECT 1'").returncode, "a copy was started unasked"
    leader.run(f"ood standby remove {APP} --force --yes; ood start {APP}")
    assert "unreplicated" in scenario.read("orders")
    assert not scenario.missing()
    stale.wait_for(f"ood database | grep former.{APP}")
