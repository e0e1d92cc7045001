"""Each commit has a version that sorts after the one before, however the source was obtained."""

from __future__ import annotations

import os
import shutil
import subprocess
from itertools import pairwise
from pathlib import Path
from unittest import SkipTest

from packaging.version import Version
from twisted.trial.unittest import SynchronousTestCase

from ood.version import SERIES, STAMP, version_of

ROOT = Path(__file__).parent.parent
NOON = 1_798_286_400
"""2026-12-26 12:00:00 UTC."""
DAY = 86_400
RELEASED = ("0.1.0", "0.1.0+git20261226.040035")
"""The last wheel and the last Debian package that had no versions of their own."""


class VersionTests(SynchronousTestCase):
    def setUp(self) -> None:
        if shutil.which("git") is None:
            raise SkipTest("git is not installed")
        self.clone = Path(self.mktemp()).absolute()
        (self.clone / "ood").mkdir(parents=True)
        shutil.copy(ROOT / ".gitattributes", self.clone)
        (self.clone / STAMP).write_text("$Format:%ct %at %H$\n")
        self.write("ood/code.py", NOON)
        self.git("init", "-q", "-b", "main")

    def git(self, *arguments: str, **environ: str) -> str:
        environ |= {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        command = ["git", "-c", "user.name=A", "-c", "user.email=a@example.com", *arguments]
        done = subprocess.run(
            command, cwd=self.clone, env=environ, capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def write(self, name: str, moment: int) -> None:
        (self.clone / name).write_text(f"# {moment}\n")
        os.utime(self.clone / name, (moment, moment))

    def commit(self, committed: int, authored: int | None = None, zone: str = "+0000") -> str:
        """Commit everything, and return the version."""
        self.git("add", "-A")
        self.git(
            *("commit", "-q", "--allow-empty", "-m", "Change"),
            GIT_COMMITTER_DATE=f"{committed} {zone}",
            GIT_AUTHOR_DATE=f"{authored or committed} {zone}",
        )
        return version_of(self.clone)

    def archive(self) -> Path:
        """Unpack an archive of the last commit."""
        tar, unpacked = Path(self.mktemp()).absolute(), Path(self.mktemp())
        self.git("archive", "-o", str(tar), "HEAD")
        unpacked.mkdir()
        subprocess.run(["tar", "-xmf", tar, "-C", unpacked], check=True)
        return unpacked

    def assert_ascending(self, *versions: str) -> None:
        """Check the order for pip and dpkg, and that pip keeps the spelling."""
        for earlier, later in pairwise(versions):
            self.assertLess(Version(earlier), Version(later))
            self.assertEqual(str(Version(later)), later)
            if shutil.which("dpkg"):
                subprocess.run(["dpkg", "--compare-versions", earlier, "lt", later], check=True)

    def test_version_names_the_commit_and_its_time_in_utc(self) -> None:
        version = self.commit(NOON, NOON - 5, zone="+0900")
        name = self.git("rev-parse", "HEAD")[:7]
        self.assertEqual(version, f"{SERIES}.20261226120000.{NOON - 5}+g{name}")

    def test_versions_sort_after_the_released_ones(self) -> None:
        version = self.commit(NOON)
        for released in RELEASED:
            self.assert_ascending(released, version)

    def test_commits_ascend_whatever_their_dates(self) -> None:
        same_second = [NOON + 1] * 11
        moments = [NOON, *same_second, NOON - DAY, NOON - 2 * DAY, NOON + DAY // 2]
        self.assert_ascending(*map(self.commit, moments))

    def test_merge_sorts_after_both_parents(self) -> None:
        self.commit(NOON)
        self.git("checkout", "-q", "-b", "side")
        side = self.commit(NOON + 9)
        self.git("checkout", "-q", "main")
        main = self.commit(NOON + 1)
        self.git("merge", "-q", "--no-commit", "side")
        self.assert_ascending(main, side, self.commit(NOON + 5))

    def test_archives_of_rebased_commits_ascend(self) -> None:
        versions = []
        for authored in range(NOON - 6, NOON):
            self.commit(NOON, authored)
            versions.append(version_of(self.archive()))
        self.assert_ascending(*versions)

    def test_archive_and_shallow_clone_agree_with_the_clone(self) -> None:
        self.commit(NOON)
        version = self.commit(NOON + 1)
        shallow = Path(self.mktemp()).absolute()
        self.git("clone", "-q", "--depth=1", self.clone.as_uri(), str(shallow))
        self.assertEqual([version_of(self.archive()), version_of(shallow)], [version, version])

    def test_archive_ignores_a_repository_around_it(self) -> None:
        version = self.commit(NOON)
        inside = self.archive().rename(self.clone / "vendored")
        self.commit(NOON + 1)
        self.assertEqual(version_of(inside), version)

    def test_edits_sort_between_their_commit_and_the_next(self) -> None:
        versions = [self.commit(NOON)]
        for later, name in enumerate(("ood/new file.py", "ood/code.py", "ood/code.py"), 1):
            self.write(name, NOON + later)
            versions.append(version_of(self.clone))
        self.assert_ascending(*versions, self.commit(NOON + 9))

    def test_deleted_file_is_an_edit(self) -> None:
        version = self.commit(NOON)
        (self.clone / "ood/code.py").unlink()
        self.assert_ascending(version, version_of(self.clone))

    def test_untracked_file_outside_the_package_is_no_edit(self) -> None:
        version = self.commit(NOON)
        self.write("notes.txt", NOON + 1)
        self.assertEqual(version_of(self.clone), version)

    def test_tree_without_usable_history_is_dated_by_its_files(self) -> None:
        os.utime(self.clone / STAMP, (NOON - 1, NOON - 1))
        expected = f"{SERIES}.20261226120000+unknown"
        self.assertEqual(version_of(self.clone), expected, "no commit yet")
        self.commit(NOON + DAY)
        self.patch(os, "environ", {"PATH": "/nonexistent"})
        self.assertEqual(version_of(self.clone), expected, "no git")
        shutil.rmtree(self.clone / ".git")
        self.assertEqual(version_of(self.clone), expected, "a copy")
        self.assert_ascending(RELEASED[-1], expected)

    def test_recorded_version_wins(self) -> None:
        self.commit(NOON)
        (self.clone / STAMP).write_text("0.2.1.2+gabcdef0\n")
        self.assertEqual(version_of(self.clone), "0.2.1.2+gabcdef0")
