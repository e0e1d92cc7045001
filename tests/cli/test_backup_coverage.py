"""When a backup isn't said to contain everything."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.data.backup_coverage import coverage_limits


def limits(state: str = "on", landlock: int = 6, excluded: str = "", **shop: Any) -> str:
    apps = {"shop": {"directories": ["/srv/shop", "/data"], **shop}, "static": {}}
    status: Any = {"apps": apps, "excluded": excluded.split()}
    sandbox: Any = {"landlock": landlock, "apps": [{"name": "shop", "state": state}]}
    return " ".join(coverage_limits(status, sandbox))


class CoverageTests(SynchronousTestCase):
    def test_sandboxed_apps_and_static_sites_are_covered(self) -> None:
        self.assertEqual(limits(), "")

    def test_directories_are_named_unless_a_sandbox_is_in_force(self) -> None:
        for text in (limits("off"), limits("pending"), limits(landlock=0)):
            self.assertRegex(text, "^shop isn't sandboxed.* covers /srv/shop and /data.$")

    def test_what_the_administrator_leaves_out_is_named(self) -> None:
        self.assertIn("leaves out cache/", limits(exclusions=["cache/"]))
        self.assertIn("turned off for blog", limits(excluded="blog"))
