"""Which tests each level of ``scripts/test`` runs.

A pattern names a package, module, class or test below ``tests``; ``*`` stands for any text.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import NamedTuple

JOBS = 5
"""Tests wait more than they compute: this many workers keep two cores busy."""
BUSY = 12
"""The total weight of a group's tests when all its jobs run, unless it states a weight."""
CAPACITY = 14
"""The total weight of running tests: a little more, so that other groups fill the pauses."""


class Group(NamedTuple):
    """:ivar patterns: separated by white space.
    :ivar jobs: the most tests that run at once.
    :ivar weight: a test's share of ``CAPACITY``: low if it mostly waits, high if it computes or
        needs a quiet machine.
    """

    patterns: str
    jobs: int = JOBS
    weight: int = 0


GROUPS = {
    "soak": Group("integration.soak", jobs=1, weight=2),
    "long": Group(
        """raft.*.Long* proxy.attacks.*.Long* persistent_files.*.Long* integration.*.Long*
        integration.*.Heavy* integration.*.KilledTests
        *.EveryKillPointTests integration.databases.test_killed_loads
        integration.backups.test_backups.*.test_many_kills*""",
        jobs=2,
    ),
    "conformance": Group(
        """raft.oracle.test_oracle.OracleTests raft.test_spec.SpecificationTests certs.test_txacme
        cluster.test_etcd.NewerVersionTests proxy.attacks.test_llhttp *.test_promtool*
        integration.proxy.test_varnishtest integration.suites""",
        jobs=1,  # Node's suite runs five tests at once, some with deadlines of their own
    ),
    "debian": Group(
        "integration.package.test_ubuntu_stand_in integration.package.test_published "
        "integration.package.test_debian integration.package.test_getting_started",
        jobs=1,
        weight=6,
    ),
    "standby": Group("integration.package.standby", jobs=1, weight=8),
    "takeover": Group("integration.takeover", jobs=1, weight=6),
    "catalog": Group("integration.catalog", jobs=1, weight=6),
    "vm": Group(
        "integration.package.test_small_server integration.package.test_power_cuts", jobs=2
    ),
    "package": Group("integration.package test_packaging.BuildTests", jobs=2),
    "projects": Group(
        """integration.projects integration.security.test_audit.*ManagerTests
        integration.deployments.test_minimum_age.ManagerTests
        deploy.test_releases.PackageTests""",
        jobs=3,
    ),
    "orms": Group(
        "integration.databases.test_tables.*OrmTests integration.databases.test_prisma"
        " integration.databases.test_changed_tables.ModelTests integration.databases.test_neon",
        jobs=3,
    ),
    "databases": Group(
        """databases.test_postgres databases.test_postgres_dumps snapshots.test_postgres_apps
        databases.test_postgres_staged_load databases.test_postgres_extensions
        databases.test_mariadb databases.test_mysql
        databases.test_mariadb_dumps.LoadTests databases.test_mongodb.ServerTests
        integration.databases databases.test_dump_output.*ServerTests
        databases.test_clone_servers databases.test_sessions.*ServerTests"""
    ),
    "deployments": Group("""integration.clones integration.deployments deploy.test_reuse
        deploy.test_releases.MakingTests sandbox.test_builds"""),
    "backups": Group(
        """integration.backups compat.test_backup compat.test_site_data compat.test_sandboxed_site
        compat.test_cloned_site compat.test_clone_move compat.test_tagged_site
        compat.test_exported_server backups.test_extras.*.test_every_change*
        backups.test_inplace"""
    ),
    "promises": Group(
        "integration.promises integration.guarded integration.commands.test_random_commands", jobs=3
    ),
    "cluster": Group(
        """integration.cluster integration.raft integration.web.test_cluster
        cluster.features.test_apps cluster.features.test_placement""",
        jobs=2,
        weight=4,
    ),
    "kernel": Group(
        "integration.ktls integration.processes.test_cgroups integration.balancer", jobs=3
    ),
    "certificates": Group("integration.certs"),
    "web": Group("integration.web", jobs=3),
    "alerts": Group("integration.alerts", weight=1),
    "diagnostics": Group("integration.diagnostics", jobs=2),
    "attacks": Group("integration.proxy.test_attacks integration.proxy.test_h2_attacks", jobs=2),
    "service": Group("integration"),
    # Long tests go first, so that a run doesn't end with one busy worker.
    "unit": Group("test_preload test_hints raft store sandbox *", jobs=7, weight=2),
}
"""The groups of ``--all``. A test belongs to the first one that matches it."""

LISTS = {
    "smoke": """
        integration.deployments.test_releases
        integration.processes.test_rolling.LoadTests.*_under_npm
        integration.service.test_service_restart
        integration.deployments.test_static
        integration.commands.test_remote
        integration.proxy.test_https.*.test_https_works*
        integration.commands.test_import.*.test_ecosystem_file*
        """,
    "journeys": Path(__file__).with_name("journeys.txt").read_text(),
}
"""The end-to-end tests of the quick level and of ``--ci``."""

QUICK = "quick"
NOT_QUICK = """
    backups.test_extras backups.test_path backups.test_erasure
    backups.test_backups backups.test_restore cli.test_remote
    cluster.test_etcd cluster.test_process cluster.test_replicated
    store.test_cluster databases.test_service databases.test_redis sandbox deploy.test_mirrors
    deploy.test_nodes deploy.test_releases
    """
"""Left out of "unit" at the quick level: these run servers or builds, and take half of its time."""
NAMES = (*GROUPS, *LISTS, QUICK)

ALLOWED_SKIPS = {
    "net.test_listen": "root may",
    "proxy.tls.test_kernel": "the kernel can't do TLS",  # the group "kernel" brings one that can
    "integration.balancer.test_through_service": "this kernel has IPVS",
    "databases.test_mongodb": "MongoDB and its tools",  # Debian has no package
}
"""What ``--ci`` may skip, and how the reason begins."""


def patterns_in(text: str) -> list[str]:
    return [word for line in text.splitlines() for word in line.partition("#")[0].split()]


def matches(test: str, pattern: str) -> bool:
    return fnmatchcase(f"{test}.", f"tests.{pattern}.*")


@cache
def _matches_of(pattern: str, tests: tuple[str, ...]) -> list[str]:
    literal = max(pattern.split("*"), key=len)
    return [test for test in tests if literal in test and matches(test, pattern)]


def _matching(tests: Sequence[str], patterns: Iterable[str]) -> list[str]:
    """:raises LookupError: a pattern matches nothing, so a renamed test can't drop out unseen."""
    chosen: list[str] = []
    for pattern in patterns:
        found = _matches_of(pattern, tuple(tests))
        if not found:
            raise LookupError(f"no test matches {pattern}; correct it in tests/runner")
        chosen += found
    return list(dict.fromkeys(chosen))


def select(name: str, tests: Sequence[str]) -> list[str]:
    """Return the members of a list or group among all ``tests``, in the order of its patterns."""
    if name == QUICK:
        slow = set(_matching(tests, patterns_in(NOT_QUICK)))
        return [test for test in select("unit", tests) if test not in slow]
    if name in LISTS:
        return _matching(tests, patterns_in(LISTS[name]))
    earlier = list(GROUPS.values())[: list(GROUPS).index(name)]
    taken = {test for group in earlier for test in _matching(tests, patterns_in(group.patterns))}
    members = _matching(tests, patterns_in(GROUPS[name].patterns))
    return [test for test in members if test not in taken]


def may_skip(test: str, reason: str) -> bool:
    return any(
        matches(test, pattern) and reason.startswith(start)
        for pattern, start in ALLOWED_SKIPS.items()
    )
