"""Failures that need the administrator, who does exactly what ood says."""

from __future__ import annotations

import json
import re
from typing import Any

from tests.integration.package.standby.safeguards import PSQL
from tests.integration.package.standby.scenario import CURL, PATIENCE_SECONDS, VISITOR, Scenario
from tests.integration.package.standby.visitors import APP
from tests.support.hosts import Host
from tests.support.ood import wait_until

SQLITE = f"/var/lib/ood/apps/{APP}/data/vouchers.db"
COUPONS = "CREATE TABLE IF NOT EXISTS coupons (code text);"


def problems(host: Host, words: str) -> list[Any]:
    listed = json.loads(host.attempt("ood problems --json 2>/dev/null").stdout or "{}")
    return [problem for problem in listed.get("problems", ()) if words in problem["cause"]]


def remedies(host: Host, words: str) -> list[str]:
    """Wait for a problem; return the command of each remedy, or else its text."""
    found: list[Any] = []

    def is_listed() -> bool:
        found.extend(problems(host, words))
        return bool(found)

    wait_until(is_listed, f"{host.name} says: {words}", PATIENCE_SECONDS)
    (problem,) = found
    return [remedy["command"] or remedy["text"] for remedy in problem["remedies"]]


def await_end(host: Host, words: str) -> None:
    wait_until(lambda: not problems(host, words), f"resolved: {words}", PATIENCE_SECONDS)


def order(host: Host, name: str) -> None:
    host.wait_for(f"{CURL} {VISITOR} localhost/orders")
    host.run(f"{CURL} {VISITOR} -d '' localhost/orders/{name}")


def assert_views_say(host: Host, words: str) -> None:
    for view in ("status", f"status {APP}", f"why {APP}", "doctor"):
        text = host.attempt(f"ood {view}").stdout
        assert words in text and "keep running" not in text, f"{view}: {text}"


def add_sqlite(scenario: Scenario) -> None:
    leader = scenario.leader
    leader.run("""echo "exports.open = () => require('node:sqlite');" >>/srv/shop/stores.js""")
    assert "uses SQLite" in leader.run(f"ood update {APP}")
    leader.run(f"printf 'SQLite format 3\\0' >{SQLITE}")
    remedies(leader, "SQLite")
    for view in ("cluster", "standby"):
        text = scenario.voter.run(f"ood {view}")
        assert "SQLite" in text and "no rows" not in text, text
    leader.run(f"rm {SQLITE}")
    await_end(leader, "SQLite")


def interrupt_migration(scenario: Scenario) -> None:
    old, new = scenario.leader, scenario.standby
    old.write("/srv/shop/schema.sql", f"{COUPONS} COMMIT; SELECT pg_sleep(600)")
    new.write("/srv/shop/schema.sql", COUPONS)
    old.run(f"systemd-run ood update {APP}")
    new.wait_for(f"{PSQL} shop_example -c 'TABLE coupons'")
    old.cut_power()
    remedies(new, "after its migration had begun")
    old.boot()
    scenario.wait_until_in_sync()
    (update,) = remedies(old, "after its migration had begun")
    new.run(update)
    await_end(old, "interrupted")
    scenario.wait_until_in_sync()


def lose_quorum(scenario: Scenario, *, leaves_first: bool = False) -> None:
    old, survivor = scenario.leader, scenario.standby
    order(old, "last")
    assert "needs no recovery" in survivor.run("ood cluster recover --yes", 1)
    scenario.voter.cut_power()
    survivor.wait_for(f"ood cluster | grep '{APP} will be down'")
    old.cut_power()
    wait, recover = remedies(survivor, f"{APP} is down")
    assert wait.startswith("start"), wait
    if leaves_first:
        assert recover.removeprefix("sudo ") in survivor.run("ood cluster leave --force")
        recover, _ = remedies(survivor, "has left the cluster")
    assert_views_say(survivor, f"{APP} is down")
    assert "ood cluster recover" in survivor.run(f"ood start {APP}", 1)
    assert re.search(r"(?s)up to date \d+ \w+ ago.*must stay off", survivor.run(recover, 1))
    survivor.run(f"{recover} --yes")
    scenario.leader, scenario.standby = survivor, old
    assert "last" in scenario.read("orders")
    assert not scenario.missing()
    order(survivor, "recovered")
    scenario.assert_jobs_run_on_the_leader()


def take_back_old_leader(scenario: Scenario) -> None:
    survivor, old = scenario.leader, scenario.standby
    old.boot()
    remedies(old, "is passive")
    old.wait_for("! pidof etcd")  # ood has restarted as a passive member
    (readmit,) = remedies(old, "is passive")
    assert old.attempt(f"{PSQL} -c 'SELECT 1'").returncode, "the old copy was started"
    assert "already recovered" in old.run("ood cluster recover --yes", 1)
    assert not problems(old, "fails to restart")
    survivor.run(readmit)
    save_replaced_databases(old, "last")
    assert "recovered" in old.run(f"{CURL} {VISITOR} localhost/orders")


def join_unrelated_cluster(scenario: Scenario) -> None:
    """The old leader joins a cluster whose shop has never had this standby."""
    old, other = scenario.standby, scenario.leader
    other.run(f"ood cluster leave; ood cluster create --address {other.address}")
    (join,) = re.findall(r"ood cluster join .*--token \S+", other.run("ood cluster invite"))
    old.boot()
    remedies(other, f"{old.name} is back")
    old.run(f"ood cluster leave --force; {join} --apps remove")
    save_replaced_databases(old, "last")
    assert not problems(old, "is down")


def prefer_newer_copy(scenario: Scenario) -> None:
    leader, stale = scenario.leader, scenario.standby
    stale.run("systemctl stop ood")
    order(leader, "unreplicated")
    leader.cut_power()
    stale.run("systemctl start ood")
    wait, choose = remedies(stale, f"The copy on {stale.name} was last up to date")
    assert wait.startswith(f"start or reconnect {leader.name}"), wait
    assert choose in stale.run(f"ood start {APP}", 1)
    leader.boot()
    scenario.wait_until_in_sync()
    assert "unreplicated" in scenario.read("orders")


def save_replaced_databases(host: Host, row: str) -> None:
    (save,) = remedies(host, f"former.{APP}")
    assert "app deleted" not in host.run("ood database")
    host.run(f"{save} && pg_restore -f - /root/former*.postgres | grep -x {row}")
    await_end(host, f"former.{APP}")
