"""How quickly keep-alive clients are spread evenly over an app's workers.

    python benchmarks/rebalancing/run.py [--clients 64] [--json]

No client reconnects. The load is even once no worker has answered more than 1.25 times the average
for three seconds.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.ood import RunningOod, wait_until  # noqa: E402 - needs the path above

WHO = """
const server = require('http').createServer((q, r) => r.end(String(process.pid)));
server.keepAliveTimeout = 120_000;
server.listen(process.env.PORT);
"""
"""An app that responds with its pid."""
REQUEST = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
PAUSE_SECONDS = 0.05
BUSY = 10
"""Factor by which a busy client's request rate increases."""
WINDOW_SECONDS = 1.0
"""Window over which each worker's share is measured."""
EVEN = 1.25
"""The load counts as even if the busiest worker serves at most this multiple of the average."""
EVEN_WINDOWS = 3
"""Number of consecutive windows for which the load must stay even."""
WATCHED_SECONDS = 40


class Clients:
    """Clients with one connection each, running in a background thread.

    :ivar answers: number of responses by pid.
    :ivar failed: number of unanswered requests and closed connections.
    """

    def __init__(self, port: int, count: int) -> None:
        self._port = port
        self._count = count
        self._ending = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()))
        self._at: dict[int, int] = {}
        self._pauses = [PAUSE_SECONDS] * count
        self.answers: Counter[int] = Counter()
        self.failed = 0

    def __enter__(self) -> Clients:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ending.set()
        self._thread.join()

    def hurry(self, pid: int) -> None:
        """Raise the request rate of the clients that ``pid`` currently serves."""
        for client, at in self._at.items():
            if at == pid:
                self._pauses[client] = PAUSE_SECONDS / BUSY

    async def _run(self) -> None:
        await asyncio.gather(*map(self._client, range(self._count)))

    async def _client(self, number: int) -> None:
        while not self._ending.is_set():
            reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
            try:
                while not self._ending.is_set():
                    writer.write(REQUEST)
                    head = await reader.readuntil(b"\r\n\r\n")
                    length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
                    pid = self._at[number] = int(await reader.readexactly(length))
                    self.answers[pid] += 1
                    await asyncio.sleep(self._pauses[number])
            except (OSError, EOFError, ValueError):
                self.failed += 1
            finally:
                writer.close()


def pids(service: RunningOod) -> list[int]:
    """Return the workers' pids."""
    return [one["pid"] for one in service.json("status", "site")["workers"]]


def spread(clients: Clients, workers: list[int]) -> dict[str, Any]:
    """Wait until the load stays even. Return the initial and final shares and the time taken."""
    begun, found, even = time.monotonic(), [], 0
    while even < EVEN_WINDOWS and time.monotonic() - begun < WATCHED_SECONDS:
        before = clients.answers.copy()
        time.sleep(WINDOW_SECONDS)
        counts = [clients.answers[pid] - before[pid] for pid in workers]
        total = max(sum(counts), 1)
        found.append([round(100 * count / total) for count in counts])
        even = even + 1 if max(counts) * len(counts) <= EVEN * total else 0
    seconds = len(found) - even if even == EVEN_WINDOWS else None
    return {"before": found[0], "after": found[-1], "seconds": seconds}


def measure(count: int) -> dict[str, Any]:
    """Measure rebalancing after scaling, after a restart, and after some clients speed up."""
    results = {}
    with RunningOod() as service:
        service.add_script("site", WHO, "--instances", "2")
        with Clients(service.http_port, count) as clients:
            wait_until(lambda: sum(clients.answers.values()) > 10 * count, "the load runs")
            service.ood("scale", "site", "4")
            results["scale 2 to 4"] = spread(clients, pids(service))
            service.ood("restart", "site")
            results["restart of 4"] = spread(clients, pids(service))
            workers = pids(service)
            clients.hurry(workers[0])
            results[f"clients of one ask {BUSY} times as often"] = spread(clients, workers)
        total = sum(clients.answers.values())
    return {"results": results, "requests": total, "failed": clients.failed}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    found = measure(arguments.clients)
    if arguments.json:
        print(json.dumps(found, indent=2))
        return
    for what, one in found["results"].items():
        shares = [" ".join(f"{share:>3}" for share in one[when]) for when in ("before", "after")]
        seconds = "never" if one["seconds"] is None else f"{one['seconds']} s"
        print(f"{what:40} {shares[0]}  ->  {shares[1]}  after {seconds}")
    print(f"{found['requests']} requests, {found['failed']} failed or disconnected")


if __name__ == "__main__":
    main()
