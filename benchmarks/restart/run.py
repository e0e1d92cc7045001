"""Compare the time to restart eight unchanged workers with that for one.

    python benchmarks/restart/run.py [--rounds 5]

The exit status is 1 if eight take more than four times as long as one, or a request fails.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.support.load import SERVER, Load
from tests.support.ood import OOD, RunningOod, wait_until

APP = "app"
MANY = 8
RATIO_MAX = 4.0
SETTLE_SECONDS = 3.5
"""Longer than a restart would watch a new worker."""
KEEP_ALIVE, SHORT = 16, 4


def restart_seconds(service: RunningOod) -> float:
    """Time the whole command, and check that it has replaced every worker."""
    before = pids(service)
    begun = time.monotonic()
    subprocess.run([*OOD, "restart", APP], env=service.environment, check=True, capture_output=True)
    seconds = time.monotonic() - begun
    after = pids(service)
    assert len(after) == len(before) and not after & before, (before, after)
    return seconds


def pids(service: RunningOod) -> set[int]:
    return {worker["pid"] for worker in service.json("status", APP)["workers"]}


def one_round() -> tuple[float, float, float]:
    """Return the times for one worker, for eight right after ``ood scale``, and for eight again."""
    with RunningOod() as service:
        service.add_script(APP, SERVER)
        time.sleep(SETTLE_SECONDS)
        service.ood("scale", APP, str(MANY))
        scaled, again = restart_seconds(service), restart_seconds(service)
        service.ood("scale", APP, "1")
        wait_until(lambda: len(pids(service)) == 1, "the other workers have exited")
        return restart_seconds(service), scaled, again


def failures_under_load() -> tuple[int, int]:
    """Restart eight workers three times; return the numbers of failed and of all requests."""
    with RunningOod() as service:
        load = Load(service.add_script(APP, SERVER, "--instances", str(MANY)), KEEP_ALIVE, SHORT)
        load.start()
        try:
            wait_until(lambda: load.requests > KEEP_ALIVE, "the load runs")
            for _ in range(3):
                restart_seconds(service)
        finally:
            load.stop()
    return len(load.failures), load.requests


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = [one_round() for _ in range(parser.parse_args().rounds)]
    single, scaled, again = map(statistics.median, zip(*rounds, strict=True))
    print(f"1 worker                 {single:5.2f} s")
    print(f"{MANY} workers, just scaled   {scaled:5.2f} s  {scaled / single:.1f} times")
    print(f"{MANY} workers, again         {again:5.2f} s  {again / single:.1f} times")
    failed, requests = failures_under_load()
    print(f"under load: {failed} of {requests} requests failed")
    return int(failed > 0 or max(scaled, again) > RATIO_MAX * single)


if __name__ == "__main__":
    sys.exit(main())
