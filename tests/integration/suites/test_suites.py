"""A test that passes by hand also passes in a worker, unless ``differences.txt`` says why not.

Each file runs as a joined process of a deployed, sandboxed app. ood leaves port 0 alone, so servers
get fixed ports, and their test runs twice: as the process calls itself, and with connections that
ood hands off. ``OOD_SUITE_TESTS`` selects files by a regular expression.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections import Counter, deque
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.integration.suites.downloads import KEYRING, NODE, SUITES, download
from tests.support.http import Client
from tests.support.machines import Machines, why_not
from tests.support.ood import wait_until
from tests.support.ports import SERVICE_PORTS, port_block

HERE = Path(__file__).parent
APPS = ("a", "b", "c", "d", "e")
"""Each runs one test at a time."""
BY_HAND_PORT = 4000
NODE_TESTS = re.compile(r"test-(child-process|fs|http|https|http2|net|worker)-.*\.m?js")
"""The modules that ood patches."""
SELECTED = os.environ.get("OOD_SUITE_TESTS", "")
TEST_SECONDS = 60
FIRST_PORTS = range(13_000, 32_000, 500)
"""Each running test has one of these ranges, which are below the ephemeral ports."""


class Run(NamedTuple):
    file: str
    cwd: Path
    arguments: tuple[str, ...]
    mode: Literal["unchanged", "fixed", "handoff"] = "fixed"

    @property
    def name(self) -> str:
        return f"{self.file} {self.mode}"


class Result(msgspec.Struct):
    """:ivar events: what ``probe.cjs`` has recorded."""

    passed: bool
    output: str
    events: list[str]

    def failures(self, run: Run) -> set[str]:
        """Return the names of the failed tests, or that of the run if it reports none."""
        if self.passed:
            return set()
        titles = re.findall(r"^not ok \d+ (.*)", self.output, re.MULTILINE)
        return {f"{run.name}: {title.strip()}" for title in titles} or {run.name}


def _node_run(path: Path) -> Run:
    flags = re.search(r"^// Flags: (.*)", path.read_text(errors="replace"), re.MULTILINE)
    return Run(path.name, SUITES / "node", (*(flags[1].split() if flags else ()), str(path)))


def _express_run(path: Path) -> Run:
    mocha = "node_modules/mocha/bin/_mocha -r test/support/env -R tap -t 10s --check-leaks --exit"
    return Run(str(path.relative_to(SUITES)), SUITES / "express", (*mocha.split(), str(path)))


class SuiteTests(SynchronousTestCase):
    def setUp(self) -> None:
        if reason := why_not("apt-get", "setpriv"):
            raise SkipTest(reason)
        if not KEYRING.exists():
            raise SkipTest("debian-archive-keyring is not installed")
        download()
        machines = Machines("server", disks=True)
        self.addCleanup(machines.close)
        self.machine = machine = machines["server"]
        machine.shell("ip", "link", "delete", "eth0")  # some tests name other hosts
        machine.environment["PATH"] = f"{NODE.parent}:/usr/local/bin:/usr/sbin:/usr/bin"
        machine.start()
        runner = shutil.copytree(HERE / "runner", machine.directory / "runner")
        version = machine.shell("node", "-p", "process.versions.node").strip()
        self.scratch = machine.directory / "tmp"  # short enough for the paths of Unix sockets
        self.scratch.mkdir()
        self.scratch.chmod(0o1777)
        access = ("-s", "allowRead", str(SUITES), "-s", "allowWrite", str(self.scratch))
        for app in APPS:
            machine.ood("init", app, str(runner), "--node", version, *access)
            machine.ood("start", app)
        self.start_by_hand(runner)
        of_apps = range(port_block() - FIRST_PORTS.step, port_block() + SERVICE_PORTS)
        self.free_apps = deque(APPS)
        self.free_ports = deque(first for first in FIRST_PORTS if first not in of_apps)

    def start_by_hand(self, runner: Path) -> None:
        nobody = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
        command = ("env", f"PORT={BY_HAND_PORT}", "node", str(runner / "server.cjs"))
        process = self.machine.popen(*nobody, *command, stdin=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(self.machine.kill)
        wait_until(lambda: f":{BY_HAND_PORT} " in self.machine.shell("ss", "-ltn"), "it listens")

    def test_node(self) -> None:
        files = (SUITES / "node/test/parallel").iterdir()
        self.compare(_node_run(path) for path in files if NODE_TESTS.fullmatch(path.name))

    def test_express(self) -> None:
        tests = SUITES / "express/test"
        self.compare(map(_express_run, [*tests.glob("*.js"), *tests.glob("acceptance/*.js")]))

    def compare(self, every: Iterable[Run]) -> None:
        runs = sorted(run for run in every if re.search(SELECTED, run.file))
        workers = self.workers()
        with ThreadPoolExecutor(len(APPS)) as threads:
            results = dict(pair for pairs in threads.map(self.under_ood, runs) for pair in pairs)
            failed = [run for run, result in results.items() if not result.passed]
            by_hand = dict(zip(failed, threads.map(self.by_hand, failed), strict=True))
        differences = {
            name: results[run].output
            for run in failed
            for name in results[run].failures(run) - by_hand[run].failures(run)
        }
        events = Counter(event for result in results.values() for event in set(result.events))
        print(
            f"{len(runs)} files, {len(results)} runs, {events['handoff']} with hand-offs,",
            f"{sum(not result.passed for result in by_hand.values())} fail by hand too,",
            f"{len(differences)} differences",
        )
        self.assertEqual(workers, self.workers(), "a worker has ended")
        self.assertNotIn(
            "ignored a report", self.machine.ood("log", "--stream", "ood", "-n", "10000")
        )
        self.assertEqual(len(results), events["joined"])
        if not SELECTED:
            self.assertGreater(events["handoff"], len(runs) / 3)
        self.assert_listed(differences, {run.file for run in runs})

    def assert_listed(self, differences: dict[str, str], files: set[str]) -> None:
        lines = (HERE / "differences.txt").read_text().splitlines()
        unlisted = differences.keys() - {line.removeprefix("? ") for line in lines}
        gone = {line for line in lines if line.partition(" ")[0] in files} - differences.keys()
        problems = [f"Only under ood: {name}\n{differences[name][-1500:]}" for name in unlisted]
        problems += [f"No longer a difference: {name}" for name in gone]
        if problems:
            self.fail("\n".join(sorted(problems)))

    def workers(self) -> list[tuple[int, str]]:
        workers = (one for app in APPS for one in self.machine.json("status", app)["workers"])
        return [(worker["pid"], worker["state"]) for worker in workers]

    def under_ood(self, run: Run) -> list[tuple[Run, Result]]:
        result = self.ask(self.machine.http_port, run)
        unchanged, handoff = run._replace(mode="unchanged"), run._replace(mode="handoff")
        if "port" not in result.events:
            return [(unchanged, result)]
        more = [handoff] if result.passed else [handoff, unchanged]
        return [(run, result), *((one, self.ask(self.machine.http_port, one)) for one in more)]

    def by_hand(self, run: Run) -> Result:
        return self.ask(BY_HAND_PORT, run)

    def ask(self, port: int, run: Run) -> Result:
        app, first_port = self.free_apps.popleft(), self.free_ports.popleft()
        order = {
            "args": run.arguments,
            "cwd": str(run.cwd),
            "firstPort": run.mode != "unchanged" and first_port,
            "handoff": run.mode == "handoff",
            "scratch": str(self.scratch),
            "seconds": TEST_SECONDS,
        }
        try:
            with (
                self.machine.network(),
                Client(port, f"{app}.localhost", "127.0.0.1", 2 * TEST_SECONDS) as client,
            ):
                answer = client.ask(method="POST", body=msgspec.json.encode(order))
            return msgspec.convert(answer.json(), Result)
        except (OSError, ValueError) as error:
            self.fail(f"no result of {run.name}: {error}\n{self.machine.ood('log', app)}")
        finally:
            self.free_apps.append(app)
            self.free_ports.append(first_port)
