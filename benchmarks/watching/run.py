"""What this ood costs while idle, beside another that runs at the same time.

python benchmarks/watching/run.py COMMIT [--seconds N] [--json]

Needs root, as ``benchmarks/idle/run.py`` does, and an ood that runs this working tree.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import psutil

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from benchmarks.idle.run import add_sites, memory, own_processes  # noqa: E402
from ood.problems.sources.checks import SHARED_MACHINE  # noqa: E402
from tests.support.ood import FreshOod, wait_until  # noqa: E402

SETTLE_SECONDS = 40
"""Time for every source to have looked, and for the work of starting to end."""


def start(stack: ExitStack, tree: Path) -> FreshOod:
    environment = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPATH": str(tree), SHARED_MACHINE: ""}
    with FreshOod(environment=environment):
        pass  # the first start may compile modules, which uses extra memory
    ood = stack.enter_context(FreshOod(environment=environment))
    ood.ood("config", "-s", "edges", "1")
    wait_until(lambda: len(ood.edges()) == 1, "there is one edge")
    add_sites(ood)
    return ood


def seconds_used(processes: list[psutil.Process]) -> float:
    """Return the processor time of all threads, more exactly than in clock ticks."""
    files = (Path(f"/proc/{process.pid}/task").glob("*/schedstat") for process in processes)
    return sum(int(file.read_text().split()[0]) for threads in files for file in threads) / 1e9


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("commit")
    parser.add_argument("--seconds", type=int, default=120)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        earlier = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        earlier.chmod(0o755)
        command = ["git", "-C", str(ROOT), "archive", arguments.commit, "ood", "twisted"]
        archive = subprocess.run(command, check=True, capture_output=True).stdout
        subprocess.run(["tar", "-x", "-C", str(earlier)], input=archive, check=True)
        services = {"earlier": start(stack, earlier), "this": start(stack, ROOT)}
        time.sleep(SETTLE_SECONDS)
        processes = {name: own_processes(ood.pid) for name, ood in services.items()}
        before = {name: seconds_used(own) for name, own in processes.items()}
        time.sleep(arguments.seconds)
        used = {name: seconds_used(own) - before[name] for name, own in processes.items()}
        result = {
            name: {
                "memoryMiB": round(sum(memory(own).values()), 1),
                "cpuPercent": round(100 * used[name] / arguments.seconds, 2),
            }
            for name, own in processes.items()
        }
    result["added"] = {
        key: round(value - result["earlier"][key], 2) for key, value in result["this"].items()
    }
    if arguments.json:
        print(json.dumps(result, indent=2))
        return
    for name, cost in result.items():
        print(f"{name:8} {cost['memoryMiB']:>6} MiB  {cost['cpuPercent']} % of a core")


if __name__ == "__main__":
    main()
