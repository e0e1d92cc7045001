"""No acknowledged order is lost, whichever host fails, or whatever the administrator does.

``OOD_STANDBY_ROUNDS`` is the number of failures, and ``OOD_STANDBY_SEED`` repeats their choice.
``OOD_STANDBY_DEBIAN=trixie`` gives the hosts Debian 13.
"""

from __future__ import annotations

import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from tests.compat import LAST_RELEASE
from tests.integration.package.standby import installation, safeguards, worst_day
from tests.integration.package.standby.scenario import Scenario, report
from tests.integration.package.test_upgrade import build
from tests.support import debian, hosts
from tests.support.apps import require_node
from tests.support.package import built_package

ROUNDS = int(os.environ.get("OOD_STANDBY_ROUNDS", "20"))
LEADER_SHARE = 0.6
"""Share of the failures that are aimed at the leader; the others hit any host."""


@contextmanager
def shop_on_three_hosts(release: str = "") -> Iterator[Scenario]:
    """:param release: the commit of an earlier ood to install."""
    with TemporaryDirectory(prefix="ood-standby-", dir="/var/tmp") as directory:
        image = Path(directory, "image")
        package = installation.build_image(image, require_node(22))
        if release:
            package = build(release, Path(directory, "release"))
        with hosts.booted(image, Path(directory, "hosts"), 3) as members:
            installation.form_cluster(members, package)
            installation.deploy_shop(members[0])
            scenario = Scenario(members)
            try:
                yield scenario
            except AssertionError as error:
                raise AssertionError(f"{error}\n{scenario.logs()}") from error


class SafeguardTests(SynchronousTestCase):
    skip = debian.lacks() or None

    def test_no_row_is_lost_when_patroni_or_its_keys_are(self) -> None:
        with shop_on_three_hosts() as scenario:
            scenario.add_standby()
            safeguards.kill_patroni(scenario)
            safeguards.freeze_patroni(scenario)
            safeguards.outrun_standby(scenario)
            safeguards.recreate_cluster(scenario)

    def test_commits_dont_wait_for_a_standby_that_fails_as_it_returns(self) -> None:
        with shop_on_three_hosts() as scenario:
            scenario.add_standby()
            safeguards.lose_returning_standby(scenario)

    def test_unfinished_or_stale_standby_never_takes_over_unasked(self) -> None:
        with shop_on_three_hosts() as scenario:
            safeguards.interrupt_adding(scenario)
            scenario.add_standby()
            safeguards.choose_stale_copy(scenario)


class WorstDayTests(SynchronousTestCase):
    skip = debian.lacks() or None

    def test_remedies_bring_back_the_shop_and_its_old_leader(self) -> None:
        with shop_on_three_hosts() as scenario:
            scenario.add_standby()
            worst_day.add_sqlite(scenario)
            worst_day.interrupt_migration(scenario)
            worst_day.lose_quorum(scenario)
            worst_day.take_back_old_leader(scenario)

    def test_survivor_recovers_after_it_has_left_by_force(self) -> None:
        with shop_on_three_hosts() as scenario:
            scenario.add_standby()
            worst_day.prefer_newer_copy(scenario)
            worst_day.lose_quorum(scenario, leaves_first=True)
            worst_day.join_unrelated_cluster(scenario)


class UpgradeTests(SynchronousTestCase):
    skip = debian.lacks() or None

    def test_upgrade_from_the_last_release_fails_no_request(self) -> None:
        if installation.SUITE != "bookworm":
            self.skipTest("the last release is built for Debian 12")
        with shop_on_three_hosts(LAST_RELEASE) as scenario:
            scenario.add_standby()
            scenario.upgrade_ood(built_package())
            scenario.cut_power(scenario.leader)
            self.assertFalse(scenario.failed_requests, "\n".join(scenario.failed_requests))


class FailoverTests(SynchronousTestCase):
    skip = debian.lacks() or None

    def test_acknowledged_orders_survive_failures_and_maintenance(self) -> None:
        seed = int(os.environ.get("OOD_STANDBY_SEED") or random.randrange(10**6))
        report(f"OOD_STANDBY_SEED={seed}")
        with shop_on_three_hosts() as scenario:
            self.play(scenario, random.Random(seed))

    def play(self, scenario: Scenario, chance: random.Random) -> None:
        scenario.add_standby()
        for _ in range(ROUNDS):
            candidates = [scenario.leader] if chance.random() < LEADER_SHARE else scenario.hosts
            chance.choice((scenario.cut_power, scenario.partition))(chance.choice(candidates))
        scenario.switch()
        scenario.reboot()
        scenario.update_and_roll_back()
        scenario.clone()
        scenario.restore()
        scenario.upgrade_ood()
        scenario.remove_standby()
        self.assertFalse(scenario.failed_requests, "\n".join(scenario.failed_requests))
