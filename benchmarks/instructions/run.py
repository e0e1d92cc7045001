"""Instructions per request in a proxy process, and in a worker with the preload module.

python benchmarks/instructions/run.py PYTHON... [--load LOAD]... [--profiles DIRECTORY]

Each PYTHON is the interpreter of an installed ood. Needs root, valgrind and h2load. Requests come
one at a time, so that the machine's load doesn't decide how many share a turn of the event loop.
"""

from __future__ import annotations

import argparse
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from contextlib import closing
from itertools import product
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))

from benchmarks.edge.loads import visitor_address  # noqa: E402 - needs the path above
from tests.support.ood import OOD, RunningOod, wait_until  # noqa: E402

WARM_UP_REQUESTS = (100, 400, 1_500, 8_000)
"""Enough to spend the samplers' bursts; in rounds, as V8 deoptimizes at the first close."""
WARM_UP_CLIENTS = 10
START_SECONDS = 120
"""Python starts slowly under valgrind."""
ROUNDS, REQUESTS = 6, 500
"""The lowest count is the result: timers and V8's compiler add to some rounds."""
LOADS = {
    "proxy-tls": ("proxy", "https", ["--h1"]),
    "proxy-h2": ("proxy", "https", []),
    "worker-handoff": ("worker", "http", ["--h1"]),
    "worker-proxied": ("worker", "https", []),
}
"""Each load's process to count, its scheme, and its options for h2load."""
NODE_FLAGS = (
    "--single-threaded --no-incremental-marking --min-semi-space-size=64 --max-semi-space-size=64"
)
"""These keep garbage collection, which depends on timing, out of most rounds."""
SETTINGS = {"user": "root", "confine": "false", "hangTimeout": "0", "listenTimeout": "5m"}
"""These let a worker run under callgrind."""
ANONYMOUS = "env -u LOGNAME -u USER -u HOST -u HOSTNAME"
"""valgrind and vgdb name their pipes after these variables, which differ in a worker."""


def instructions(profile: Path) -> int:
    return int(re.findall(r"(?m)^totals: (\d+)", profile.read_text())[0])


class CountedOod(RunningOod):
    """A service whose one proxy process or one worker runs under callgrind."""

    def __init__(self, python: str, load: str, output: Path) -> None:
        self._python, self._prefix = python, output / "callgrind"
        role, self._scheme, self._options = LOADS[load]
        files = shlex.join(
            f"--{option}={self._prefix}" for option in ("vgdb-prefix", "callgrind-out-file")
        )
        callgrind = f"{ANONYMOUS} valgrind -q --tool=callgrind --instr-atstart=no {files}"
        variables = {"OOD_TEST_PYTHON": python, "PYTHONHASHSEED": "0"}
        if role == "proxy":
            super().__init__(None, {**variables, "CALLGRIND": callgrind})
            return
        node, wrapper = shlex.quote(shutil.which("node") or ""), output / "node"
        wrapper.write_text(
            f'#!/bin/sh\n[ -n "$OOD_JOIN" ] || exec {node} "$@"\n'
            f'exec {callgrind} {node} {NODE_FLAGS} "$@"\n'
        )
        wrapper.chmod(0o755)
        super().__init__(str(wrapper), {**variables, "CALLGRIND": ""})

    def command(self) -> list[str]:
        return [self._python, str(HERE / "twistd.py"), *super().command()[2:]]

    def serve(self) -> None:
        configure = [self._python, OOD[-1], "config", "-s", "edges", "1"]
        subprocess.run(configure, env=self.environment, check=True, capture_output=True)
        self.start()
        (site := self.directory / "site").mkdir()
        shutil.copy(HERE / "server.js", site)
        self.ood("init", "bench", "--cwd", str(site), "--instances", "1", "--default")
        settings = (word for pair in SETTINGS.items() for word in ("-s", *pair))
        self.ood("config", "-a", "bench", *settings)
        self.ood("start", "bench")
        url = f"http://127.0.0.1:{self.http_port}/"
        curl = ["curl", "-sf", "--noproxy", "*", "-m", "30", "-o", "/dev/null", url]
        wait_until(lambda: subprocess.call(curl) == 0, "the app answers", START_SECONDS)

    def count(self) -> int:
        """Return the instructions per request."""
        for requests in WARM_UP_REQUESTS:
            self._send(requests, WARM_UP_CLIENTS)
        self._tell("instrumentation", "on")
        for _ in range(ROUNDS):
            self._send(REQUESTS, 1)
            self._tell("dump")
        self._tell("instrumentation", "off")
        return min(map(instructions, self._prefix.parent.glob("callgrind.*"))) // REQUESTS

    def _tell(self, *order: str) -> None:
        command = [*ANONYMOUS.split(), "vgdb", f"--vgdb-prefix={self._prefix}", *order]
        subprocess.run(command, check=True, capture_output=True)

    def _send(self, requests: int, clients: int) -> None:
        port = self.http_port if self._scheme == "http" else self.https_port
        url = f"{self._scheme}://{visitor_address()}:{port}/"
        command = ["h2load", f"-n{requests}", f"-c{clients}", "-m1", *self._options, url]
        report = subprocess.check_output(command, text=True)
        assert f"status codes: {requests} 2xx" in report, report + self.log()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("python", nargs="+")
    parser.add_argument("--load", choices=list(LOADS), action="append")
    parser.add_argument("--profiles", help="keep the files for callgrind_annotate there")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        for load, (number, python) in product(arguments.load or LOADS, enumerate(arguments.python)):
            output = Path(arguments.profiles or temporary, f"{load}-{number}").resolve()
            output.mkdir(parents=True)
            with closing(CountedOod(python, load, output)) as ood:
                ood.serve()
                print(f"{load}, {python}: {ood.count():,}", flush=True)


if __name__ == "__main__":
    main()
