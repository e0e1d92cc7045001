"""Ranges of advisories, and the choice of the smallest update."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.audit.core import verdict
from ood.audit.core.advisories import AdvisoryRange, describe_affected
from ood.deploy.core import pinning
from ood.deploy.core.pinning import Pin
from ood.model.security.vulnerabilities import fixed_version
from ood.model.values import semver
from tests.support.holes import POLLUTION_RANGES, REACT2SHELL_RANGES

PUBLISHED = ("0.1.0", "0.1.1", "0.2.0", "1.0.0", "1.0.1", "1.0.2", "1.0.10", "1.1.0", "2.0.0")
LOCKS = Path(__file__).parents[1] / "apps" / "managers" / "locks"


def update(version: str, *advisories: tuple[str, str], acknowledged: str = "") -> str:
    """Return the version that a security update installs; advisories are named by position."""
    entries = [
        AdvisoryRange(number, versions, severity, f"{severity} in web")
        for number, (severity, versions) in enumerate(advisories)
    ]
    packages = [describe_affected("web", version, entries, PUBLISHED, development=False)]
    fixes = verdict.choose_fixes(packages, verdict.list_vulnerabilities(packages, acknowledged, {}))
    return fixed_version(fixes, "web", version)


class ChoiceTests(SynchronousTestCase):
    def test_critical_holes_are_closed_before_lesser_ones(self) -> None:
        advisories = ("critical", "<1.0.2"), ("low", "<1.1.0")
        self.assertEqual(update("1.0.0", *advisories), "1.0.2")
        self.assertEqual(update("1.0.2", *advisories), "1.1.0")

    def test_update_with_a_critical_hole_of_its_own_is_skipped(self) -> None:
        advisories = ("critical", "<1.0.1"), ("critical", "1.0.1 - 1.0.2")
        self.assertEqual(update("1.0.0", *advisories), "1.0.10")

    def test_malware_is_replaced_by_an_older_version_only_if_there_is_no_newer(self) -> None:
        self.assertEqual(update("1.0.2", ("Malware", "=1.0.2")), "1.0.10")
        self.assertEqual(update("1.1.1", ("Malware", "1.1.x"), ("critical", "1.0.10")), "1.0.2")
        self.assertEqual(update("1.1.0", ("Malware", "1.x")), "1.1.0")
        self.assertEqual(update("1.1.0", ("critical", "1.1.x")), "1.1.0")

    def test_update_stays_among_compatible_versions(self) -> None:
        self.assertEqual(update("1.0.0", ("critical", "<2")), "1.0.0")
        self.assertEqual(update("0.1.0", ("critical", "<0.2.0")), "0.1.0")
        self.assertEqual(update("1.0.0-rc.1", ("critical", "<1.0.1")), "1.0.1")

    def test_hole_without_a_fix_does_not_hold_up_another(self) -> None:
        self.assertEqual(update("1.0.0", ("critical", "*"), ("critical", "<1.0.2")), "1.0.2")

    def test_acknowledged_hole_causes_no_update(self) -> None:
        self.assertEqual(update("1.0.0", ("critical", "<1.0.2"), acknowledged="0"), "1.0.0")


class RangeTests(SynchronousTestCase):
    def test_ranges_agree_with_npm(self) -> None:
        npm = shutil.which("npm")
        if npm is None:
            raise SkipTest("there is no npm")
        others = ("*", "", "<=1.0.1", "= 1.0.1", ">= 1.0.0 < 1.1", "1.x || ^0.1.1", "~1.0.1", ">1")
        ranges = (*REACT2SHELL_RANGES, *POLLUTION_RANGES, *others, "1.0.1 - 1.1", "<1.0.0-rc.10")
        canaries = ("14.3.0-canary.8", "14.3.0-canary.77", "15.1.0-canary.1", "15.1.9-rc.0")
        versions = (*PUBLISHED, *canaries, "15.1.0", "15.1.9", "1.0.0-rc.9", "1.0.1+build")
        script = (
            "const [npm, pairs] = process.argv.slice(1);"
            "const { satisfies } = require('module').createRequire(npm)('semver');"
            "JSON.stringify(JSON.parse(pairs).map((pair) =>"
            "satisfies(...pair, { includePrerelease: true })))"
        )
        pairs = [(version, text) for version in versions for text in ranges]
        command = ("node", "-p", script, str(Path(npm).resolve()), json.dumps(pairs))
        answers = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
        for pair, answer in zip(pairs, answers, strict=True):
            self.assertEqual(semver.satisfies(*pair), answer, pair)


class PinningTests(SynchronousTestCase):
    pins = (Pin("web", "1.0.0", "1.0.2"),)

    def test_lock_files_of_all_managers_are_read(self) -> None:
        locks = [path for path in LOCKS.glob("*/*") if "lock" in path.name]
        self.assertGreater(len(locks), 8)
        for path in locks:
            locked = pinning.locked_versions(path.name, path.read_text(errors="replace"))
            self.assertIn("2.1.3", locked.get("ms", ()), path)

    def test_only_ranges_that_allow_the_version_are_changed(self) -> None:
        locked = {"web": {"1.0.0", "3.0.0"}}
        for wanted, expected in (
            ("^1.0.0", ["1.0.2"]),
            ("npm:web@1", ["npm:web@1.0.2"]),
            ("*", ["3.0.0"]),
            ("^3", []),
            ("github:me/web", []),
        ):
            changes = pinning.direct_changes({"dependencies": {"web": wanted}}, self.pins, locked)
            self.assertEqual([change.value for change in changes], expected, wanted)

    def test_settings_of_pnpm_keep_their_other_entries(self) -> None:
        locked = {"web": {"1.0.0"}}
        changes = [*pinning.override_changes("pnpm", "10", self.pins, locked, "")]
        text = pinning.with_overrides("overrides:\n    # why\n    ms: 2\n", changes)
        self.assertEqual(text, "overrides:\n    'web@1.0.0': '1.0.2'\n    # why\n    ms: 2\n")
        text, _ = pinning.with_catalogs("catalog:\n  web: ^1.0.0\n  ms: ^1\n", self.pins, locked)
        self.assertEqual(text.split(), ["catalog:", "web:", "'1.0.2'", "ms:", "^1"])
