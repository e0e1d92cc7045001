"""What diagnostics cost, beside an ood that has none.

python benchmarks/diagnostics/run.py PYTHON [--rounds 30]

PYTHON is the interpreter of the other ood, such as 595ee532, built in the same way. The app does
almost nothing, so the cost per request weighs as much as it can.
"""

from __future__ import annotations

import argparse
import sys
from contextlib import ExitStack
from pathlib import Path
from statistics import mean

ROOT = Path(__file__).parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "benchmarks/edge")]

from sides import OodSide  # noqa: E402 - needs the paths above

from benchmarks.edge.run import MODES, Series, metric  # noqa: E402
from benchmarks.visits.run import spread  # noqa: E402

LOADS = {"handed off": MODES["keep-alive"], "HTTP/2": MODES["h2"]}
ROUND_SECONDS = 1
WARM_UP_SECONDS = 3


def worker_megabytes(side: OodSide) -> float:
    """Return the mean private memory of the side's workers."""
    workers = [one for one in side.processes() if Path(one.exe()).name == "node"]
    return mean(one.memory_full_info().uss for one in workers) / 1e6


def show_memory(when: str, this: OodSide, other: OodSide) -> None:
    ours, theirs = worker_megabytes(this), worker_megabytes(other)
    print(f"a worker {when}: {ours:.1f} MB, against {theirs:.1f} MB")


def compare(load: str, this: OodSide, other: OodSide, rounds: int) -> None:
    """Print the ratios of neighbouring rounds; below 1, this ood is slower."""
    ours, theirs = Series(), Series()
    turns = [(this, ours), (other, theirs)]
    for side, _ in turns:
        LOADS[load].load(side.ports, WARM_UP_SECONDS)
    for _ in range(rounds):
        turns.reverse()
        for side, series in turns:
            metric(side, LOADS[load], ROUND_SECONDS, series)
    if any(run.errors for run in (*ours.loads, *theirs.loads)):
        sys.exit(f"{load}: requests have failed")
    pairs = zip(ours.loads, theirs.loads, strict=True)
    ratios = [own.per_second / rival.per_second for own, rival in pairs]
    print(f"{load}: {spread(ratios)} times the requests per second", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("python")
    parser.add_argument("--rounds", type=int, default=30)
    arguments = parser.parse_args()
    this, other = OodSide(), OodSide("other", python=arguments.python)
    with ExitStack() as stack:
        for side in (this, other):
            stack.callback(side.stop)
            side.start()
        show_memory("at its start", this, other)
        for load in LOADS:
            compare(load, this, other, arguments.rounds)
        show_memory("after the load", this, other)


if __name__ == "__main__":
    main()
