"""Programs that are blocked, and processes that aren't a site's usual ones."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import msgspec

import ood.procmon.preload
from ood.intrusions.processes import BUSY_SECONDS, BusyProcesses, ProcessClassifier
from ood.model.apps.types import JOB
from ood.system import processes
from ood.system.command import NodeRuntime
from tests.intrusions.support import SCRIPT, SiteCase, write
from tests.support.ood import wait_until

PRELOAD = Path(ood.procmon.preload.__file__).with_name("blocked.cjs")
WAITS = "console.log(); setInterval(() => {}, 1000)"
WORKER = """
const [program, ...rest] = JSON.parse(process.env.CHILD)
const child = require('child_process').spawn(program, rest)
if (rest.length) child.stdout.once('data', () => console.log(child.pid))
else console.log(child.pid)
"""


class ProcessTests(SiteCase):
    """Each process waits; whether it is busy is decided elsewhere."""

    def setUp(self) -> None:
        super().setUp()
        self.node = NodeRuntime().node()
        write(self.release / "server.js", WORKER.encode(), 0o644)
        write(self.release / "task.js", WAITS.encode(), 0o644)
        write(self.release / "titled.js", f"process.title = 'task (v1)'; {WAITS}".encode(), 0o644)
        shutil.copy("/bin/cat", self.release / "node_modules/tool/converter")
        self.ship("1")

    def is_told(self, *child: object) -> bool:
        """Whether the child of a worker counts as unusual; the worker itself never does."""
        worker = subprocess.Popen(
            (self.node, "server.js"),
            cwd=self.release,
            env={**os.environ, "CHILD": json.dumps([str(word) for word in child])},
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        with worker:
            try:
                assert worker.stdout is not None
                pid, table = int(worker.stdout.readline()), processes.read_table()
                site = self.describe("shop", self.app)
                assert site is not None
                judge = ProcessClassifier(site, table, (worker.pid,), ())
                told = [
                    process.pid for process, _ in judge.unusual((table[pid], table[worker.pid]))
                ]
            finally:
                os.killpg(worker.pid, signal.SIGKILL)
        self.assertNotIn(worker.pid, told)
        return pid in told

    def test_code_that_came_with_the_release_is_usual(self) -> None:
        self.assertFalse(self.is_told(self.node, "--max-old-space-size=99", "task.js", "-e"))
        self.assertFalse(self.is_told(self.node, "titled.js"))
        self.assertFalse(self.is_told(self.release / "node_modules/tool/converter"))

    def test_tool_of_the_system_is_usual_but_not_its_namesake(self) -> None:
        self.assertFalse(self.is_told("/bin/gzip"))
        self.assertTrue(self.is_told(shutil.copy("/bin/cat", self.data / "gzip")))

    def test_code_from_the_command_line_is_unusual(self) -> None:
        self.assertTrue(self.is_told(self.node, "-e", WAITS))
        self.assertTrue(self.is_told("/bin/sh", "-c", "echo; read line"))
        self.assertTrue(self.is_told("/bin/sh"))

    def test_script_that_the_site_has_written_is_unusual(self) -> None:
        for directory in (self.data, self.release, self.release / "node_modules/tool"):
            script = write(directory / "dropped.js", WAITS.encode(), 0o644)
            os.utime(script, (2e9, 2e9))
            self.assertTrue(self.is_told(self.node, "-r", "./task.js", script), script)

    def test_script_in_the_private_tmp_is_unusual_by_a_relative_name(self) -> None:
        script = write(self.data.with_name("tmp") / "dropped-by-shop.js", WAITS.encode(), 0o644)
        if subprocess.run(("unshare", "--mount", "true"), check=False).returncode:
            self.skipTest("mount namespaces are not allowed")
        shell = ("sh", "-c", 'mount --bind "$0" /tmp && cd /tmp && exec "$@"', script.parent)
        self.assertTrue(self.is_told("unshare", "--mount", *shell, self.node, script.name))

    def test_program_given_to_the_dynamic_loader_is_unusual(self) -> None:
        loader = next(Path("/usr/lib").glob("*/ld-linux*.so.*"))
        shell = write(self.data / "kworker", Path("/bin/sh").read_bytes(), 0o644)
        self.assertTrue(self.is_told(loader, shell, "-c", "echo; read line"))

    def test_only_a_job_may_run_any_program_of_the_system(self) -> None:
        self.assertTrue(self.is_told("/bin/cat"))
        self.app = msgspec.structs.replace(self.app, type=JOB)
        self.assertFalse(self.is_told("/bin/cat"))

    def test_other_processes_of_a_shared_user_are_not_the_site_s(self) -> None:
        site, table = self.describe("shop", self.app), processes.read_table()
        assert site is not None
        judge = ProcessClassifier(site, table, (), ())
        self.assertEqual(list(judge.unusual([table[os.getpid()]])), [])

    def test_process_is_busy_only_if_it_stays_so(self) -> None:
        looks, step = BusyProcesses(), BUSY_SECONDS / 100
        with subprocess.Popen(("/bin/sh", "-c", "while :; do :; done")) as child:

            def look(now: float, work: float) -> bool:
                def used() -> float:
                    process = processes.read(child.pid)
                    return process.cpu_seconds if process else 0.0

                wanted = used() + work
                wait_until(lambda: used() >= wanted, "it has worked")
                return child.pid in [process.pid for process in looks.look(now)]

            try:
                self.assertFalse(look(step, 0.2))
                self.assertFalse(look(2 * step, 0.2))
                self.assertTrue(look(step + BUSY_SECONDS, BUSY_SECONDS / 9))
                self.assertFalse(look(100 * BUSY_SECONDS, 0))
            finally:
                child.kill()


class BlockedTests(SiteCase):
    """The kernel refuses a script whose interpreter can't be run as it refuses a blocked one."""

    def setUp(self) -> None:
        super().setUp()
        self.program = write(self.data / ".x/kworker", b"#!/dev/null\n")
        self.start()
        site = self.describe("shop", self.app)
        assert site is not None
        self.list = site.blocked
        self.list.parent.mkdir(parents=True)

    def blocked_by(self, code: str) -> list[str]:
        self.dismiss()
        subprocess.run(
            (NodeRuntime().node(), "-r", PRELOAD, "-e", f"with (require('child_process')) {code}"),
            check=False,
            cwd=self.data,
            env={**os.environ, "OOD_BLOCKED": str(self.list)},
            capture_output=True,
        )
        return self.look()

    def test_crash_names_the_whole_refused_path_after_a_change_of_directory(self) -> None:
        code = "with (process) { getuid() || setuid(65534); chdir('/usr'); } fs.mkdirSync('saved/')"
        done = subprocess.run(
            (NodeRuntime().node(), "-r", PRELOAD, "-e", code),
            check=False,
            env={**os.environ, "OOD_BLOCKED": str(self.list)},
            capture_output=True,
        )
        self.assertIn(b"mkdir '/usr/saved'", done.stderr)

    def test_blocked_program_is_told_however_node_starts_it(self) -> None:
        for code in (
            "spawn('.x/kworker').on('error', () => {})",
            "spawnSync('kworker', [], {env: {PATH: '.x'}})",
            "execFileSync('./kworker', {cwd: '.x'})",
            "exec('cd .x && ./kworker; true')",
            "exec('nohup .x/kworker &')",
            "execSync('.x/kworker 2>/dev/null')",
            "execSync('.x/kworker; true', {stdio: 'pipe'})",
            "exec('timeout 9 .x/kworker; true')",
        ):
            self.assertEqual(self.blocked_by(code), [".x/kworker"], code)
        self.assertIn(f"tried to run {self.program}, which was blocked", self.events[0].text)

    def test_ordinary_failures_are_not_told(self) -> None:
        write(self.data / "plain.sh", SCRIPT, 0o644)
        code = "for (const c of ['./plain.sh', './missing', 'echo >/proc/1/x', 'exit 126']) exec(c)"
        self.assertEqual(self.blocked_by(code), [])

    def test_list_that_is_a_pipe_delays_nothing(self) -> None:
        os.mkfifo(self.list)
        self.assertEqual(self.look(), [])
