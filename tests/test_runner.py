"""The selection of tests for each level, and the verdict on a run."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import yaml
from twisted.trial.unittest import SynchronousTestCase

from tests.runner import results, selection
from tests.runner.scheduling import Lane, Queue
from tests.runner.selection import CAPACITY, Group
from tests.support.cgroup import private_groups, systemd_groups

ROOT = Path(__file__).parents[1]
SAMPLE = """
from pathlib import Path
from twisted.trial.unittest import SynchronousTestCase
from tests.runner.retries import retried

class Tests(SynchronousTestCase):
    def test_passes(self): pass
    def test_fails(self): self.fail()
    def test_skips(self): self.skipTest("there is no node")
    def test_loses_a_write_once(self): self.fail_once()
    @retried("chance")
    def test_fails_once(self): self.fail_once()
    @retried("chance")
    def test_fails_then_skips(self):
        self.fail_once()
        self.skipTest("the server is gone")
    def fail_once(self):
        mark = Path(__file__).with_name(self.id())
        self.addCleanup(mark.touch)
        self.assertTrue(mark.exists(), "the first time")
"""
INTERRUPTED = """
import os, signal, sample

class Tests(sample.SynchronousTestCase):
    def test_a(self): pass
    def test_b(self): sample.Tests.fail_once(self)
    def test_c(self):
        if not (mark := sample.Path(f"{__file__}.mark")).exists():
            mark.touch()
            os.kill(os.getppid(), signal.SIGTERM)
            self.fail("interrupted")
"""
ABANDONS_GROUP = """
import os, pathlib, signal, subprocess, unittest
from tests.support.container import private_groups

class Tests(unittest.TestCase):
    def test_a(self):
        with private_groups() as groups:
            left = subprocess.check_output("sleep 600 >&- 2>&- & echo $!", shell=True)
            for group in groups.split():
                pathlib.Path(group, "cgroup.procs").write_bytes(left)
            pathlib.Path(f"{__file__}.groups").write_text(groups)
            os.kill(os.getppid(), signal.SIGTERM)
            signal.pause()
"""


class QueueTests(SynchronousTestCase):
    def start(self, *groups):
        """Start ten workers on lanes of three tests each, given as jobs and weight."""
        tests = [SimpleNamespace(id=name.upper) for name in "abc"]
        self.queue = Queue([Lane(tests, *group) for group in groups])
        for _ in range(10):
            self.queue.take("tests")

    def running(self):
        return [lane.running for lane in self.queue.lanes]

    def test_later_groups_fill_the_capacity_that_earlier_ones_leave(self):
        self.start((1, CAPACITY - 3), (1, 1), (3, 1))
        self.assertEqual(self.running(), [1, 1, 2])

    def test_light_tests_do_not_overtake_a_heavy_one(self):
        self.start((1, 1), (1, CAPACITY), (3, 1))
        for _ in range(3):
            self.assertEqual(self.running(), [1, 0, 0])
            self.queue.take("tests", self.queue.lanes[0])
        self.assertEqual(self.running(), [0, 1, 0])


class SelectionTests(SynchronousTestCase):
    tests = ("tests.db.A.test_x", "tests.db.B.test_x", "tests.db_dumps.A.test_x")

    def test_each_test_is_in_the_first_group_that_matches_it(self):
        self.patch(selection, "GROUPS", {"b": Group("*.B"), "db": Group("db"), "rest": Group("*")})
        members = [selection.select(name, self.tests) for name in ("db", "b", "rest")]
        self.assertEqual(members, [[test] for test in self.tests])

    def test_journey_that_no_longer_exists_is_an_error(self):
        self.patch(selection, "LISTS", {"journeys": "db.A # a comment\ndb.Renamed"})
        error = self.assertRaises(LookupError, selection.select, "journeys", self.tests)
        self.assertIn("db.Renamed", str(error))

    def test_skip_is_allowed_only_for_its_module_and_reason(self):
        test = "tests.net.test_listen.BindTests.test_x"
        self.assertTrue(selection.may_skip(test, "root may"))
        self.assertFalse(selection.may_skip(test, "no IPv6 here"))
        self.assertFalse(selection.may_skip(self.tests[0], "root may"))

    def test_nightly_workflow_runs_every_group(self):
        workflow = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())
        groups = workflow["jobs"]["test"]["strategy"]["matrix"]["group"]
        self.assertCountEqual(groups, selection.GROUPS)


class JavaScriptTests(SynchronousTestCase):
    exempt = Path("scripts/javascript/exempt.txt")

    def test_every_exempt_file_exists(self):
        """Otherwise a new file could inherit the exemption."""
        _comment, *files = (ROOT / self.exempt).read_text().splitlines()
        self.assertEqual([file for file in files if not (ROOT / file).exists()], [])

    def test_new_file_is_checked_without_being_listed(self):
        tree, new = Path(self.mktemp()), ["a.cjs", "b/old.js", "tests/apps/site/[a b].mjs"]
        for file in (*new, "old.js", "b/node_modules/c.js", self.exempt):
            (tree / file).parent.mkdir(parents=True, exist_ok=True)
            (tree / file).write_text("old.js\n")
        command = ["sh", "-c", '. "$0"; with_javascript ls', ROOT / "scripts/testing/javascript.sh"]
        listed = subprocess.check_output(command, cwd=tree, text=True)
        self.assertCountEqual(listed.splitlines(), new)

    def test_lock_file_names_no_registry(self):
        self.assertNotIn('"resolved"', (ROOT / "scripts/javascript/package-lock.json").read_text())


class RunTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.results = self.directory / "results"

    def runner(self, command, *arguments):
        return subprocess.run(
            [sys.executable, "-m", "tests.runner", command, self.results, *arguments],
            cwd=self.directory,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            capture_output=True,
            text=True,
            check=False,
        )

    def test_interrupted_run_leaves_no_control_group(self):
        if not (own := systemd_groups()) or not all(os.access(group, os.W_OK) for group in own):
            self.skipTest("no control group can be made here")
        (self.directory / "abandons.py").write_text(ABANDONS_GROUP)
        with private_groups(own[0]) as (in_use,):
            self.runner("run", "abandons")
            self.assertTrue(in_use.exists())
        groups = (self.directory / "abandons.py.groups").read_text().split()
        self.assertEqual([*map(os.path.exists, groups)], [False] * len(own))
        self.assertEqual(len({*map(os.path.basename, groups)}), 1)

    def test_report_names_failures_unlisted_skips_and_retries(self):
        (self.directory / "sample.py").write_text(SAMPLE)
        self.runner("run", "--strict", "sample")
        report = self.runner("report")
        self.assertEqual(report.returncode, 1)
        self.assertIn("FAILED   sample.Tests.test_fails\n", report.stdout)
        self.assertIn("FAILED   sample.Tests.test_fails_then_skips\n", report.stdout)
        self.assertIn("test_skips must not skip: there is no node", report.stdout)
        self.assertIn("FLAKY    sample.Tests.test_fails_once", report.stdout)
        self.assertEqual(report.stdout.splitlines()[-1], "1 passed, 4 failed, 0 skipped, 1 flaky")

    def run_sample(self, test):
        (self.directory / "sample.py").write_text(SAMPLE)
        return self.runner("run", f"sample.Tests.{test}")

    def test_unmarked_test_runs_once_and_its_traceback_is_printed_and_stored(self):
        done = self.run_sample("test_loses_a_write_once")
        (result,) = results.read(self.results)
        self.assertRegex(result.traceback, "(?s)in fail_once.*the first time")
        self.assertIn(f"Failure in {result.test}:\n{result.traceback}", done.stdout)

    def test_flaky_test_fails_the_run_unless_that_is_allowed(self):
        self.run_sample("test_fails_once")
        self.assertEqual(self.runner("report").returncode, 1)
        self.assertEqual(self.runner("report", "--allow-flaky").returncode, 0)

    def test_interrupted_run_resumes_and_remembers_its_failures(self):
        (self.directory / "sample.py").write_text(SAMPLE)
        (self.directory / "interrupted.py").write_text(INTERRUPTED)
        for totals in (
            "1 passed, 1 failed, 0 skipped, 1 not run",
            "2 passed, 0 failed, 0 skipped, 1 flaky",
        ):
            self.runner("run", "interrupted")
            report = self.runner("report")
            self.assertEqual((report.returncode, report.stdout.splitlines()[-1]), (1, totals))
        self.assertEqual([result.test[-1] for result in results.read(self.results)], [*"abbc"])

    def test_failure_stands_if_its_retry_is_skipped(self):
        runs = [results.Result("a", outcome, 0) for outcome in ("failed", "skipped")]
        self.assertEqual(results.final(runs), {"a": runs[0]})

    def test_module_that_cannot_be_imported_fails_the_run(self):
        (self.directory / "sample.py").write_text("import no_such_module")
        done = self.runner("run", "sample")
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("no_such_module", done.stderr)

    def test_slowest_module_is_listed_first_with_the_sum_of_its_tests(self):
        durations = {"a.T.test_x": 3, "b.T.test_x": 2, "b.U.test_x": 2}
        lines = results.report([results.Result(n, "passed", s) for n, s in durations.items()])
        self.assertEqual([line.split() for line in lines[1:3]], [["4.0", "b"], ["3.0", "a"]])
