"""Everything that users wait for, through the command and the API, on a small and a large server.

sudo python benchmarks/waits/run.py [--size small|large|APPS,UPLOADS,LOG_LINES]... [ROW...]
"""

from __future__ import annotations

import argparse
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import psutil

sys.path.insert(0, str(Path(__file__).parents[2]))

from benchmarks.replacement.sides import Pm2Side, pm2_program
from benchmarks.waits.rows import NEED_BACKUP, PAGE, ROWS, Row
from benchmarks.waits.server import Server, Size, running
from tests.support.load import SERVER

SIZES = {"small": Size(4, 10, 100), "large": Size(100, 10_000, 100_000)}
ROUNDS = 3
STATUS_ROUNDS = 15
"""Of ``ood status`` and ``pm2 ls``, whose difference is small."""
PM2 = "pm2 ls"


class Cost(NamedTuple):
    """Seconds of one wait: on the clock, and of CPU time in the command and in the service."""

    wall: float
    command: float
    service: float


Costs = tuple[Cost | None, Cost | None]
"""Through the command, and through the API."""


def command_seconds() -> float:
    """Return the CPU time of the commands that have ended."""
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def service_seconds(server: Server) -> float:
    """Return the CPU time of the service and of all that it has started."""
    total = 0.0
    for process in (psutil.Process(server.service.pid), *server.service.processes()):
        with suppress(psutil.NoSuchProcess):
            total += sum(process.cpu_times()[:4])
    return total


def cost_of(server: Server, work: Callable[[], object]) -> Cost:
    service, command, began = service_seconds(server), command_seconds(), time.monotonic()
    work()
    wall = time.monotonic() - began
    return Cost(wall, command_seconds() - command, service_seconds(server) - service)


def typical(costs: Sequence[Cost]) -> Cost:
    """Return the medians; but the service's mean, because Linux reports its time in 10 ms."""
    wall, command, service = zip(*costs, strict=True)
    return Cost(median(wall), median(command), mean(service))


def repeated(server: Server, row: Row, work: Callable[[], object], rounds: int) -> Cost:
    costs = []
    for _ in range(1 if row.is_slow else rounds):
        if row.before:
            server.command(row.before)
        costs.append(cost_of(server, work))
        if row.after:
            server.command(row.after)
    return typical(costs)


def measure_row(server: Server, name: str, rounds: int) -> Costs:
    row = ROWS[name]
    if name == PAGE:
        return None, repeated(server, row, server.load_page, rounds)
    ways = (
        (row.command, lambda: server.command(row.command)),
        (row.requests, lambda: [*map(server.request, row.requests)]),
    )
    command, api = (repeated(server, row, work, rounds) if has else None for has, work in ways)
    return command, api


def beside_pm2(server: Server, program: str) -> Iterator[tuple[str, Costs]]:
    """Time ``pm2 ls``, with as many workers, and ``ood status`` in turns."""
    pm2 = Pm2Side(SERVER, len(server.workers()), program)
    try:
        pm2.start()
        turns = [
            (cost_of(server, pm2.show_status), cost_of(server, lambda: server.command("status")))
            for _ in range(STATUS_ROUNDS)
        ]
    finally:
        pm2.stop()
    theirs, ours = map(typical, zip(*turns, strict=True))
    yield PM2, (theirs._replace(service=0), None)
    yield f"status, beside {PM2}", (ours, None)


def measure(size: Size, names: Sequence[str], rounds: int, pm2: str) -> Iterator[tuple[str, Costs]]:
    first_backup = next((name for name in names if name in NEED_BACKUP), None)
    with running(size) as server:
        for name in names:
            if name == first_backup:
                server.back_up_first()
            if name == PM2:
                yield from beside_pm2(server, pm2)
            else:
                yield name, measure_row(server, name, rounds)


def print_table(results: Mapping[str, Mapping[str, Costs]], cell: Callable[[Cost], str]) -> None:
    titles = [f"{size}: {way}" for size in results for way in ("command", "API")]
    print("| |", " | ".join(titles), "|")
    print("|---" * (len(titles) + 1) + "|")
    for name in next(iter(results.values())):
        cells = (cell(cost) if cost else "" for rows in results.values() for cost in rows[name])
        print(f"| {name} |", " | ".join(cells), "|")


def processor_cell(cost: Cost) -> str:
    return f"{cost.command:.2f} + {cost.service:.2f}" if cost.command else f"{cost.service:.2f}"


def main() -> None:
    known = [PM2, *ROWS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(map(repr, known)))
    parser.add_argument("--size", action="append", help="by default, small and large")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="of the quick rows")
    parser.add_argument("--pm2", help="the pm2 command; by default, it is installed from npm")
    options = parser.parse_args()
    names = options.rows or known
    if unknown := {*names} - {*known}:
        parser.error(f"unknown rows: {', '.join(unknown)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    results: dict[str, dict[str, Costs]] = {}
    with tempfile.TemporaryDirectory(prefix="pm2-program-") as directory:
        pm2 = pm2_program(options.pm2, Path(directory)) if PM2 in names else ""
        for title in options.size or SIZES:
            size, results[title] = SIZES.get(title) or Size(*map(int, title.split(","))), {}
            for name, costs in measure(size, names, options.rounds, pm2):
                results[title][name] = costs
                walls = (f"{cost.wall:.3f} s ({processor_cell(cost)})" for cost in costs if cost)
                print(f"{title}, {name}:", *walls, file=sys.stderr)
    print("Seconds:\n")
    print_table(results, lambda cost: f"{cost.wall:.{3 if cost.wall < 1 else 1}f}")
    print("\nSeconds of CPU time, in the command + in the service and its processes:\n")
    print_table(results, processor_cell)


if __name__ == "__main__":
    main()
