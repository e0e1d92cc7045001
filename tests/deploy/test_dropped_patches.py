"""A return to another release is a loss if that undoes a security update."""

from __future__ import annotations

import json
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.releases.dropped_patches import Version, dropped_patches
from ood.model.deployment.release import Release
from ood.model.security.vulnerabilities import PackageFix

FIX = PackageFix(package="web", first="15.0.0", version="15.1.9", advisories=("GHSA-1",))
VULNERABLE, FIXED = {"web": "15.1.0"}, {"web": "15.1.9"}


class DroppedPatchTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.home, self.versions = Path(self.mktemp()), list[Version]()

    def release(self, locked: dict[str, str], *fixes: PackageFix) -> Version:
        name = f"r{len(self.versions)}"
        (self.home / name).mkdir(parents=True)
        packages = {f"node_modules/{each}": {"version": locked[each]} for each in locked}
        (self.home / name / "package-lock.json").write_text(json.dumps({"packages": packages}))
        record = Release(name=name, time="", source="", fixes=fixes)
        self.versions.append(Version(record, str(self.home / name / "packages/shop")))
        return self.versions[-1]

    def is_loss(self, now: Version, then: Version, *waived: str) -> bool:
        records = [version.record for version in reversed(self.versions) if version.record]
        return bool(dropped_patches("shop", records, now, then, waived))

    def test_vulnerable_release_is_a_loss_unless_the_advisory_is_acknowledged(self) -> None:
        vulnerable, patched = self.release(VULNERABLE), self.release(FIXED, FIX)
        self.assertTrue(self.is_loss(patched, vulnerable))
        self.assertFalse(self.is_loss(patched, vulnerable, "GHSA-1"))

    def test_patch_counts_after_the_developer_has_committed_it(self) -> None:
        vulnerable, patched = self.release(VULNERABLE), self.release(FIXED, FIX)
        committed = self.release(FIXED)
        self.assertTrue(self.is_loss(committed, vulnerable))
        self.assertFalse(self.is_loss(committed, patched))
        self.assertFalse(self.is_loss(patched, committed))

    def test_release_without_the_package_is_no_loss(self) -> None:
        other = self.release({"other": "1.0.0"})
        self.assertFalse(self.is_loss(self.release(FIXED, FIX), other))

    def test_patch_that_was_given_up_is_not_lost_again(self) -> None:
        vulnerable, _ = self.release(VULNERABLE), self.release(FIXED, FIX)
        self.assertFalse(self.is_loss(self.release(VULNERABLE), vulnerable))

    def test_records_decide_without_lock_files(self) -> None:
        vulnerable, first, second = self.release({}), self.release({}, FIX), self.release({}, FIX)
        self.assertTrue(self.is_loss(second, vulnerable))
        self.assertFalse(self.is_loss(second, first))
