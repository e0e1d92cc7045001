"""Cost of each additional app: the same service with 10, 100 and 1,000 apps.

    python benchmarks/growth/run.py [--apps 10,100,1000] [--json]

Only two apps have workers, so this measures ood rather than Node.js. Times are the service's CPU
time, except for "wait", the 99th percentile of visitors' response times. "too much" marks a cost
that grows faster than the number of apps, or a request time that grows at all.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import statistics
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import psutil

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.load import SERVER  # noqa: E402 - needs the path above
from tests.support.manyapps import write_home  # noqa: E402
from tests.support.ood import FreshOod  # noqa: E402

ROUNDS = 15
REQUESTS = 200
READER_SECONDS = 5
MEBIBYTE = 1 << 20
ANSWER_SECONDS = 60
PAUSE_SECONDS = 0.002
LINEAR = 1.2
"""Tolerance over linear growth, to allow for noise."""
UNITS = {"memory": "MiB", "reader": "% CPU", "wait": "ms"}
"""All other figures are milliseconds of the service's CPU time."""
CONSTANT = "request"
"""The figure that must not grow at all."""


class Visitor:
    """Requests a page repeatedly in a background thread.

    :ivar times: the latency of each response.
    """

    def __init__(self, port: int, host: str) -> None:
        self.times: list[float] = []
        self._where = port, host
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Visitor:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ending.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._ending.wait(PAUSE_SECONDS):
            self.times.append(milliseconds(lambda: fetch(*self._where)))


def fetch(port: int, host: str, path: str = "/", token: str = "", body: str = "") -> bytes:
    """Send a GET, or a PATCH if there is a body, on a new connection. Return the response body."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=ANSWER_SECONDS)
    fields = {"Host": host, "Content-Type": "application/json"}
    if token:
        fields["Authorization"] = f"Bearer {token}"
    method = "PATCH" if body else "GET"
    try:
        connection.request(method, path, body or None, fields)
        response = connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise SystemExit(f"{method} {path}: {response.status} {answer[:200]!r}")
        return answer
    finally:
        connection.close()


def milliseconds(work: Callable[[], object]) -> float:
    """Return how long ``work`` takes."""
    begun = time.monotonic()
    work()
    return (time.monotonic() - begun) * 1000


class Meter:
    """Measures CPU time, which unlike wall-clock time is stable on a busy machine."""

    def __init__(self, *processes: psutil.Process) -> None:
        self._processes = processes

    def seconds(self) -> float:
        """Return the total CPU time of the processes since they started."""
        return sum(sum(one.cpu_times()[:2]) for one in self._processes)

    def each(self, work: Callable[[], object], rounds: int = ROUNDS) -> float:
        """Return the milliseconds of CPU time per call of ``work``."""
        work()
        before = self.seconds()
        for _ in range(rounds):
            work()
        return (self.seconds() - before) * 1000 / rounds

    def share(self, work: Callable[[], object]) -> float:
        """Return the CPU use, in percent of a core, while ``work`` runs."""
        before = self.seconds()
        elapsed = milliseconds(work) / 1000
        return 100 * (self.seconds() - before) / elapsed


def measure(count: int) -> dict[str, float]:
    """Return the figures of a service with ``count`` apps, two of them with Node."""
    service = FreshOod()
    try:
        write_home(service.home, service.directory / "site", count)
        service.start()
        meter = Meter(psutil.Process(service.pid))
        figures = {"start": meter.seconds() * 1000}
        for name in ("one", "two"):
            service.add_script(name, SERVER)
        token = (service.home / "api-token").read_text().strip()
        host = f"127.0.0.1:{service.api_port}"

        def api(path: str, body: str = "") -> bytes:
            return fetch(service.api_port, host, path, token, body)

        seconds = itertools.count(1)  # a no-op change would cost nothing

        def change() -> bytes:
            return api("/api/v1/apps/app0", json.dumps({"hsts": next(seconds)}))

        figures["request"] = meter.each(lambda: fetch(service.http_port, "www0.example"), REQUESTS)
        looks = {
            "status": lambda: api("/api/v1/apps"),
            "config": change,
            "metrics": lambda: api("/metrics"),
        }
        figures |= {name: meter.each(look) for name, look in looks.items()}
        figures["reader"] = meter.share(lambda: api(f"/api/v1/events?seconds={READER_SECONDS}"))
        with Visitor(service.http_port, "www0.example") as visitor:
            for look in looks.values():
                meter.each(look)
        figures["wait"] = statistics.quantiles(visitor.times, n=100)[-1]
        figures["memory"] = psutil.Process(service.pid).memory_info().rss / MEBIBYTE
        return figures
    finally:
        service.close()


def verdict(name: str, before: float, after: float, factor: float) -> str:
    """Return "too much" if a figure grew faster than allowed, otherwise an empty string."""
    allowed = LINEAR * (1 if name == CONSTANT else factor)
    return "too much" if after > before * allowed else ""


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--apps", default="10,100,1000", help="how many, separated by commas")
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    counts = [int(one) for one in arguments.apps.split(",")]
    results = {count: measure(count) for count in counts}
    if arguments.json:
        print(json.dumps(results, indent=2))
        return
    print(f"{'apps':14}" + "".join(f"{count:>10}" for count in counts))
    for name in results[counts[0]]:
        values = [results[count][name] for count in counts]
        steps = zip(counts, counts[1:], values, values[1:], strict=False)
        wrong = [verdict(name, one, two, many / few) for few, many, one, two in steps]
        cells = "".join(f"{value:>10.1f}" for value in values)
        print(f"{name:14}{cells}  {UNITS.get(name, 'ms CPU'):7} {max(wrong, default='')}")


if __name__ == "__main__":
    main()
