"""Requests per second with one edge and with two, compared with one and two nginx workers.

    python benchmarks/edge/scaling.py [--mode MODE]... [--rounds 3] [--seconds 5] [--percent 20]

Each edge or nginx worker is limited to a fraction of a core. That way the load generator and Node
never run short of CPU, as on a machine with many cores.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

import loads  # noqa: E402 - needs the path above
from loads import Generator  # noqa: E402
from sides import NginxSide, OodSide  # noqa: E402

PATIENT = ("--timeout", "30s")
"""A throttled process can keep a client waiting for seconds."""
MODES: Mapping[str, Generator] = {
    "keep-alive": loads.plain("/", *PATIENT),
    "close": loads.plain("/", "-H", "Connection: close", *PATIENT),
    "tls": loads.tls("/", *PATIENT),
    "h2": loads.h2,
}
NEEDED = {**loads.PROGRAMS, "cpulimit": "cpulimit", "nginx": "nginx"}


@contextmanager
def limited(processes: list[psutil.Process], percent: int) -> Iterator[None]:
    """Limit each process to ``percent`` of a core."""
    guards = [
        subprocess.Popen(
            ["cpulimit", f"--limit={percent}", f"--pid={one.pid}"], stdout=subprocess.DEVNULL
        )
        for one in processes
    ]
    try:
        yield
    finally:
        for guard in guards:
            guard.terminate()
            guard.wait()


def rate(side: OodSide | NginxSide, mode: str, seconds: int, percent: int) -> float:
    """Return the requests per second that ``side`` serves while throttled."""
    with limited(side.takers(), percent):
        load = MODES[mode](side.ports, seconds)
    if load.errors:
        sys.exit(f"{load.errors} requests to {side.name} failed")
    return load.per_second


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--mode", choices=list(MODES), action="append")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--percent", type=int, default=20, help="of a core, for each process")
    arguments = parser.parse_args()
    missing = [package for name, package in NEEDED.items() if shutil.which(name) is None]
    if missing:
        sys.exit(f"these are needed: sudo apt-get install {' '.join(missing)}")
    with ExitStack() as started:
        ood = OodSide("ood-proxied", "bodyLimit", "1G")
        rivals = {number: NginxSide() for number in (1, 2)}
        for number, rival in rivals.items():
            rival.workers = number
        for side in (ood, *rivals.values()):
            started.callback(side.stop)
            side.start()
        for mode in arguments.mode or MODES:
            gains: dict[str, list[float]] = {"ood": [], "nginx": []}
            for _ in range(arguments.rounds):
                found = {}
                for number, rival in rivals.items():
                    ood.set_edges(number)
                    found["ood", number] = rate(ood, mode, arguments.seconds, arguments.percent)
                    found["nginx", number] = rate(rival, mode, arguments.seconds, arguments.percent)
                for name, each in gains.items():
                    each.append(found[name, 2] / found[name, 1])
            for name, each in gains.items():
                print(
                    f"{mode:11}{name:6} two answer {statistics.median(each):.2f} times as much as"
                    f" one ({min(each):.2f} - {max(each):.2f})",
                    flush=True,
                )


if __name__ == "__main__":
    main()
