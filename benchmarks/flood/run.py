"""People browse while a crawler asks for more than the app can serve: ood, nginx and HAProxy.

    python benchmarks/flood/run.py [--case CASE]... [--times N]... [--side SIDE]... [--seconds 10]
        [--protocol h2|https|http] [--disguised] [--python PYTHON] [--built DIR]

ood and nginx have no setting for this; HAProxy is tuned for these apps and this crawler. Each row
starts a new proxy and one new worker. It runs in a network namespace of its own, so it needs root.
"""

from __future__ import annotations

import argparse
import ctypes
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).parents[2]))
sys.path.insert(0, str(Path(__file__).parents[1] / "edge"))

from sides import HaproxySide, NginxSide, NodeApp, OodSide, RivalSide

from tests import FOR_REGISTRY
from tests.support.apps import SOURCES
from tests.support.crawler import BROWSER, GPTBOT, PATIENCE_SECONDS, Clients, Run, Visit
from tests.support.http import Client
from tests.support.ood import wait_until

PATHS = {"loop": "/render", "pool": "/query", "next": "/products"}
"""The expensive page of each case: a busy event loop, an exhausted pool, and Next.js."""
SIDES = ("ood", "nginx", "haproxy")
HOST = "bench.localhost"
PEOPLE_PER_SECOND = 8
CONCURRENCY = 5
"""Requests at once that keep each of the apps fully busy."""
WARM_UP_SECONDS = {"loop": 1, "pool": 1, "next": 4}
PEAK_SECONDS = 4
NORMAL_SECONDS = 0.5
"""A response within this time shows that the app has recovered."""
RECOVERY_SECONDS_MAX = 10
CLONE_NEWNET = 0x40000000
COLUMNS = (
    "Case",
    "Flood",
    "Proxy",
    "People served",
    "Their p95",
    "Normal again after",
    "Share of peak throughput",
)


class Case(NamedTuple):
    app: NodeApp
    path: str
    warm_up_seconds: float


class TunedHaproxySide(HaproxySide):
    """HAProxy that knows the app's capacity and the crawler's name."""

    backend = (
        "option abortonclose",
        "timeout queue 2s",
        "http-request set-priority-class int(10) if { hdr_sub(user-agent) -i bot }",
        f"default-server maxconn {CONCURRENCY}",
    )


def next_app(directory: Path) -> NodeApp:
    """Build the Next.js app in ``directory``, unless that has been done."""
    if not (directory / ".next/BUILD_ID").exists():
        shutil.copytree(SOURCES / "crawled-next", directory, dirs_exist_ok=True)
        env = {**os.environ, **FOR_REGISTRY, "NEXT_TELEMETRY_DISABLED": "1"}
        for command in (["npm", "install", "--no-audit"], ["npm", "run", "build"]):
            subprocess.run(command, cwd=directory, env=env, check=True, stdout=sys.stderr)
    return NodeApp(directory, ("node_modules/next/dist/bin/next", "start"), workers=1)


def isolate_network() -> None:
    """Enter a network namespace in which clients can have addresses that aren't loopback's."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET):
        sys.exit("cannot create a network namespace; run this as root")
    for command in ("ip link set lo up", "ip route add local 198.18.0.0/15 dev lo"):
        subprocess.run(command.split(), check=True)


@contextmanager
def warmed_up(side: OodSide | RivalSide, case: Case) -> Iterator[None]:
    try:
        side.start()
        responses_per_second(side.ports.http, case.path, case.warm_up_seconds)
        yield
    finally:
        side.stop()


def responses_per_second(port: int, path: str, seconds: float) -> float:
    """Send one request after another."""
    began, count = time.monotonic(), 0
    with Client(port, HOST) as client:
        while (elapsed := time.monotonic() - began) < seconds:
            assert client.ask(f"{path}/{count}").status == 200
            count += 1
    return count / elapsed


def peak_throughput(case: Case) -> float:
    """Return the responses per second of the app without a proxy."""
    side = NginxSide(case.app)
    with warmed_up(side, case), ThreadPoolExecutor(CONCURRENCY) as threads:
        arguments = side.node_ports[0], case.path, PEAK_SECONDS
        clients = [threads.submit(responses_per_second, *arguments) for _ in range(CONCURRENCY)]
        return sum(client.result() for client in clients)


def recovery(people: Run, ended: float) -> str:
    """Wait for the first normal response to a request that was sent after the flood."""
    while time.monotonic() < ended + RECOVERY_SECONDS_MAX + NORMAL_SECONDS:
        for visit in people.visits():
            if visit.sent >= ended and visit.status == 200 and visit.seconds < NORMAL_SECONDS:
                return f"{visit.sent - ended:.1f} s"
        time.sleep(0.1)
    return f"over {RECOVERY_SECONDS_MAX} s"


def p95(visits: Sequence[Visit]) -> str:
    durations = sorted(visit.seconds if visit.status == 200 else math.inf for visit in visits)
    seconds = durations[math.ceil(0.95 * len(durations)) - 1]
    return f"over {PATIENCE_SECONDS} s" if seconds == math.inf else f"{seconds * 1000:.0f} ms"


def flood(crawler: Clients, seconds: float, peak: float) -> list[str]:
    """Run the crawler beside people, and return the measured columns."""
    browsers = replace(crawler, rate=PEOPLE_PER_SECOND, agent=BROWSER, network="198.19")
    with browsers.running() as people:
        wait_until(people.visits, "people have begun")
        with crawler.running() as crawling:
            wait_until(crawling.visits, "the crawler has begun")
            began = min(visit.sent for visit in crawling.visits())
            time.sleep(max(began + seconds - time.monotonic(), 0))
            crawling.stop()
            ended = time.monotonic()
            recovered = recovery(people, ended)
            people.stop()
    during = [visit for visit in people.visits() if began <= visit.sent < ended]
    responses = sum(
        visit.status == 200 and visit.sent + visit.seconds <= ended
        for visit in (*during, *crawling.visits())
    )
    served = sum(visit.status == 200 for visit in during)
    share = responses / (ended - began) / peak
    return [f"{served} of {len(during)}", p95(during), recovered, f"{share:.0%}"]


def new_side(name: str, app: NodeApp, python: str) -> OodSide | RivalSide:
    if name == "ood":
        return OodSide(app=app, python=python)
    return NginxSide(app) if name == "nginx" else TunedHaproxySide(app)


def compare(name: str, case: Case, options: argparse.Namespace) -> None:
    peak = peak_throughput(case)
    agent = BROWSER if options.disguised else GPTBOT
    for times in options.times or (2, 10):
        for side_name in options.side or SIDES:
            side = new_side(side_name, case.app, options.python)
            port = side.ports.http if options.protocol == "http" else side.ports.https
            rate = times * peak
            crawler = Clients(port, HOST, case.path, rate, agent, "198.18", options.protocol)
            with warmed_up(side, case):
                columns = flood(crawler, options.seconds, peak)
                print_row(f"{name}, {peak:.0f}/s", f"{times:g}x", side_name, *columns)


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--case", choices=list(PATHS), action="append")
    parser.add_argument("--times", type=float, action="append", help="the app's peak; 2 and 10")
    parser.add_argument("--side", choices=SIDES, action="append")
    parser.add_argument("--seconds", type=float, default=10, help="of each flood")
    parser.add_argument("--protocol", choices=("h2", "https", "http"), default="h2")
    parser.add_argument("--disguised", action="store_true", help="the crawler poses as a browser")
    parser.add_argument("--python", default="", help="run the ood that this interpreter has")
    parser.add_argument("--built", type=Path, help="keep the Next.js build here for the next run")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the proxies are stopped
    with tempfile.TemporaryDirectory(prefix="ood-bench-") as directory:
        plain = NodeApp(SOURCES / "crawled", workers=1)
        built = (options.built or Path(directory)).resolve()
        apps = {
            name: next_app(built) if name == "next" else plain for name in options.case or PATHS
        }
        isolate_network()
        print_row(*COLUMNS)
        print_row(*["---"] * len(COLUMNS))
        for name, app in apps.items():
            compare(name, Case(app, PATHS[name], WARM_UP_SECONDS[name]), options)


if __name__ == "__main__":
    main()
