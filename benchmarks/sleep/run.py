"""Memory of sleeping sites, their wake-up time, and autoscaling under rising load.

python benchmarks/sleep/run.py [--part memory|waking|growing] [--json]

"waking" times the first response of a sleeping app beside that of ``node server.js``. "growing"
raises the load tenfold; ``belowTwiceAfterSeconds`` is the time until the median response time stays
below twice its normal value.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

ROOT = Path(__file__).parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "benchmarks" / "idle")]

from run import MEBIBYTE, PAGE_BYTES, own_processes, pages  # noqa: E402 - needs the path above

from tests.support.apps import installed  # noqa: E402
from tests.support.ood import FreshOod, RunningOod, wait_until  # noqa: E402
from tests.support.ports import free_ports  # noqa: E402

SITES = 100
ROUNDS = 9
NORMAL_SECONDS, RISE_SECONDS, HIGH_SECONDS = 10, 10, 25
RATE = 15
"""Requests per second before the load rises."""
SLEEPY = {"instances": "0-1", "idleTimeout": "1s"}
PLAIN = """
const http = require('http');
http.createServer((request, response) => response.end('ok')).listen(process.env.PORT);
"""
BUSY = """
const { pbkdf2Sync } = require('crypto');
const http = require('http');
const work = (times) => pbkdf2Sync('password', 'salt', times, 32, 'sha256');
const begun = process.hrtime.bigint();
work(50000);
const times = Math.round((50000 * 8e6) / Number(process.hrtime.bigint() - begun));
http.createServer((request, response) => {
  work(times);
  response.end('ok');
}).listen(process.env.PORT);
"""
"""A server that uses 8 ms of CPU per request, which overloads one worker at the peak rate."""


def ask(port: int, token: str, path: str, body: dict[str, Any]) -> None:
    """Send a request to ood's API. Running a hundred CLI commands would take minutes."""
    fields = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    url = f"http://127.0.0.1:{port}/api/v1{path}"
    with urlopen(Request(url, json.dumps(body).encode(), fields)) as response:
        response.read()


def memory(ood: RunningOod) -> float:
    """Return the MiB that all of ood's own processes use together."""
    used = set().union(*(pages(one.pid) for one in own_processes(ood.pid)))
    return round(len(used) * PAGE_BYTES / MEBIBYTE, 1)


def sleeping() -> dict[str, float]:
    """Measure ood's memory with many sleeping sites."""
    with FreshOod() as ood:
        ood.ood("config", "-s", "edges", "1")
        wait_until(lambda: len(ood.edges()) == 1, "there is one edge")
        alone = memory(ood)
        site = ood.directory / "site"
        site.mkdir()
        (site / "server.js").write_text(PLAIN)
        token = (ood.home / "api-token").read_text().strip()
        for number, port in enumerate(free_ports(SITES)):
            app = {"name": f"site{number}", "cwd": str(site), "port": port, "user": "root"}
            ask(ood.api_port, token, "/apps", {**app, **SLEEPY, "script": "server.js"})
            ask(ood.api_port, token, f"/apps/{app['name']}/start", {})

        def asleep() -> bool:
            apps = ood.json("status")["apps"]
            return all(one["state"] == "asleep" and not one["workers"] for one in apps)

        wait_until(asleep, "all sleep", 120)
        return {"alone": alone, "withSites": memory(ood)}


def first_byte_ms(port: int, host: str) -> float:
    """Return the time to first byte, retrying until the server listens."""
    begun = time.monotonic()
    while True:
        try:
            with socket.create_connection(("127.0.0.1", port), 60) as sock:
                sock.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                assert b" 200 " in sock.recv(4096)
                return (time.monotonic() - begun) * 1000
        except ConnectionRefusedError:
            time.sleep(0.001)


def started_ms(script: Path) -> float:
    """Return how long ``node`` takes to answer its first request."""
    (port,) = free_ports(1)
    environment = {**os.environ, "PORT": str(port), "NODE_ENV": "production"}
    with subprocess.Popen(
        ["node", script.name],
        cwd=script.parent,
        env=environment,
        stdout=subprocess.DEVNULL,
    ) as process:
        try:
            return first_byte_ms(port, "localhost")
        finally:
            process.kill()


def waking() -> dict[str, Any]:
    """Compare the first response time of a sleeping site with that of ``node server.js``."""
    found = {}
    with RunningOod() as ood:
        plain = ood.directory / "plain"
        plain.mkdir()
        (plain / "server.js").write_text(PLAIN)
        for name, directory in (("plain", plain), ("express", installed("express"))):
            ood.add(name, directory, "--script", "server.js", "--instances", "0-1")
            ood.ood("config", "-a", name, "-s", "idleTimeout", "1s")
            times: dict[str, list[float]] = {"ood": [], "node": []}
            for _ in range(ROUNDS):

                def asleep(name: str = name) -> bool:
                    app = ood.json("status", name)
                    return app["state"] == "asleep" and not app["workers"]

                wait_until(asleep, f"{name} sleeps")
                times["ood"].append(first_byte_ms(ood.http_port, f"{name}.localhost"))
                times["node"].append(started_ms(directory / "server.js"))
            medians = {side: round(statistics.median(one)) for side, one in times.items()}
            found[name] = {**medians, "ratio": round(medians["ood"] / medians["node"], 2)}
    return found


def growing() -> dict[str, Any]:
    """Raise the load tenfold on a site that starts with one worker."""
    with RunningOod() as ood:
        ood.add_script("busy", BUSY, "--instances", "1-max")
        seconds = (NORMAL_SECONDS, RISE_SECONDS, HIGH_SECONDS)
        numbers = map(str, (ood.http_port, "busy.localhost", RATE, *seconds))
        load = [*("node", str(Path(__file__).with_name("load.cjs"))), *numbers]
        rows = json.loads(subprocess.run(load, check=True, capture_output=True).stdout)
        changes = ood.json("why", "busy")["resizings"]
    normal = statistics.median(row[3] for row in rows[2:NORMAL_SECONDS])
    slow = [row[0] for row in rows[NORMAL_SECONDS:] if row[3] > 2 * normal]
    return {
        "normalMs": normal,
        "highestMs": max(row[3] for row in rows),
        "afterwardsMs": statistics.median(row[3] for row in rows[-10:]),
        "belowTwiceAfterSeconds": max(slow, default=NORMAL_SECONDS - 1) + 1 - NORMAL_SECONDS,
        "errors": sum(row[2] for row in rows),
        "requests": sum(row[1] for row in rows),
        "changes": [f"{one['before']} to {one['workers']}: {one['reason']}" for one in changes],
    }


PARTS: dict[str, Callable[[], dict[str, Any]]] = {
    "memory": sleeping,
    "waking": waking,
    "growing": growing,
}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--part", choices=PARTS, action="append", help="all if not given")
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    results = {part: PARTS[part]() for part in arguments.part or PARTS}
    if arguments.json:
        print(json.dumps(results, indent=2))
        return
    for part, values in results.items():
        print(part)
        for name, value in values.items():
            print(f"  {name:24} {value}")


if __name__ == "__main__":
    main()
