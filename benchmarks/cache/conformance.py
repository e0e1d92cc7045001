"""The public test suite for HTTP caches against ood, nginx and Varnish.

    git clone https://github.com/http-tests/cache-tests ../cache-tests
    npm install --prefix ../cache-tests --omit dev
    python benchmarks/cache/conformance.py ../cache-tests [--side SIDE]... [--test ID]

``benchmarks/README.md`` has the results.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.http import get  # noqa: E402 - needs the path above
from tests.support.ood import RunningOod, wait_until  # noqa: E402
from tests.support.ports import free_ports  # noqa: E402

HERE = Path(__file__).parent
RUN_SECONDS = 900
"""Generous, because the suite waits for responses to become stale."""
STOP_SECONDS = 10
ENVIRONMENT = {**os.environ, "PATH": f"{os.environ['PATH']}:/usr/sbin"}
RESULTS = {
    "required": ("pass", "fail"),
    "optimal": ("pass", "optional_fail"),
    "check": ("yes", "no"),
}
"""The good and bad result for each kind of test. Other results mean that a prerequisite failed."""


@contextmanager
def running(command: list[str], port: int, **more: str) -> Iterator[None]:
    """Run a server for the duration of the block."""
    process = subprocess.Popen(
        command,
        env={**ENVIRONMENT, **more},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        wait_until(lambda: answers(port), f"{command[0]} answers")
        yield
    finally:
        process.terminate()
        process.wait(STOP_SECONDS)


def answers(port: int) -> bool:
    try:
        get(port, "127.0.0.1")
    except OSError:
        return False
    return True


@contextmanager
def nginx(origin: int, directory: Path) -> Iterator[int]:
    (port,) = free_ports(1)
    text = (HERE / "nginx.conf").read_text()
    path = directory / "nginx.conf"
    path.write_text(text.format(directory=directory, port=port, origin=origin))
    command = ["nginx", "-p", str(directory), "-c", str(path), "-g", "daemon off;"]
    with running(command, port):
        yield port


@contextmanager
def varnish(origin: int, directory: Path) -> Iterator[int]:
    """Run Varnish with the options from the suite's Docker image."""
    (port,) = free_ports(1)
    options = "-F -j none -p default_ttl=0 -p default_grace=0 -p default_keep=3600 -s malloc,64M"
    path = directory / "varnish"
    listen = ["-a", f"127.0.0.1:{port}", "-b", f"127.0.0.1:{origin}", "-n", str(path)]
    with running(["varnishd", *options.split(), *listen], port):
        yield port


@contextmanager
def ood(origin: int, _directory: Path) -> Iterator[int]:
    with RunningOod() as service:
        service.ood("init", "tests", "--upstream", f"http://127.0.0.1:{origin}")
        service.ood("config", "-a", "tests", "-s", "cache", "true", "-s", "default", "true")
        service.ood("start", "tests")
        yield service.http_port


SIDES = {"ood": ood, "nginx": nginx, "varnish": varnish}


def run(name: str, suite: Path, only: str) -> dict[str, Any]:
    """Run the suite against one cache, with a fresh origin server."""
    (origin,) = free_ports(1)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ood-bench-")))
        directory.chmod(0o755)
        server = ["node", "-r", str(HERE / "origin.cjs"), "test-engine/server/server.mjs"]
        settings = {"protocol": "http", "port": str(origin), "pidfile": str(directory / "pid")}
        server[-1] = str(suite / server[-1])
        variables = {f"npm_config_{key}": value for key, value in settings.items()}
        stack.enter_context(running(server, origin, **variables))
        port = stack.enter_context(SIDES[name](origin, directory))
        command = ["node", "--no-warnings", str(HERE / "suite.mjs"), str(suite)]
        command += [f"http://127.0.0.1:{port}", *([only] if only else [])]
        output = subprocess.run(
            command, check=True, timeout=RUN_SECONDS, stdout=subprocess.PIPE, text=True
        ).stdout
    *shown, results = output.splitlines()
    print("\n".join(shown), end="\n" if shown else "")
    found: dict[str, Any] = json.loads(results)
    return found


def table(results: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the result counts as a Markdown table."""
    lines = [f"| | {' | '.join(results)} |", "|---" * (len(results) + 1) + "|"]
    for kind, (good, bad) in RESULTS.items():
        cells = []
        for found in results.values():
            counts = Counter(one["result"] for one in found.values() if one["kind"] == kind)
            rest = counts.total() - counts[good] - counts[bad]
            cells.append(f"{counts[good]} : {counts[bad]} ({rest})")
        lines.append(f"| {kind} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("suite", type=Path, help="directory of the suite")
    parser.add_argument("--side", choices=list(SIDES), action="append")
    parser.add_argument("--test", default="", help="run only this one, and show its messages")
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    suite, sides = arguments.suite.resolve(), arguments.side or list(SIDES)
    results = {name: run(name, suite, arguments.test) for name in sides}
    if arguments.json:
        print(json.dumps(results))
        return
    for name, found in results.items():
        for test, one in found.items():
            if one["result"] in ("fail", "optional_fail", "setup_fail", "harness_fail"):
                print(f"{name}: {one['kind']} {test}: {one['why']}")
    print(table(results))


if __name__ == "__main__":
    main()
