"""Cost of each additional machine in a cluster, with few apps and with many.

    python benchmarks/cluster/run.py [--apps 30,300] [--machines 1,3,7] [--json]

The machines are network namespaces, each with its own ood and etcd; "alone" has no cluster.
"ms CPU" is the time of ood and etcd on all machines, less their idle use; "took" is real time. The
report ends with any cost that grows faster than the number of apps or machines.
"""

from __future__ import annotations

import argparse
import itertools
import json
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path

import psutil

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from benchmarks.growth.run import MEBIBYTE, Meter, fetch, milliseconds, verdict  # noqa: E402
from benchmarks.idle.run import own_processes  # noqa: E402 - needs the path above
from tests.support.load import SERVER  # noqa: E402
from tests.support.machines import Machine, Machines, why_not  # noqa: E402
from tests.support.manyapps import write_home  # noqa: E402
from tests.support.ood import wait_until  # noqa: E402

ROUNDS = 20
COMMANDS = 5
IDLE_SECONDS = 10
ALONE = 0
"""The cluster size that stands for a standalone machine."""
PROGRAM = "program"
"""The app that has a worker on each machine."""
FIRST_HSTS = 1_000_000
"""This number and its successors appear nowhere else in ``config.json``."""
UNITS = {"took": "ms", "idle": "% CPU", "memory": "MiB"}
"""Units by the last word of a figure's name. The default is milliseconds of CPU time."""

Figures = dict[str, float]
Case = tuple[int, int]
"""Numbers of apps and of machines."""


class Cluster:
    """A cluster that machines join one at a time.

    :ivar first: the machine that receives the API requests.
    :ivar members: the running machines.
    """

    def __init__(self, machines: Machines, apps: int) -> None:
        self._left = list(machines.values())
        self.first = self._left.pop(0)
        self.members = [self.first]
        self._numbers = itertools.count(FIRST_HSTS)
        write_home(self.first.home, self.first.directory / "site", apps)
        self.first.start()
        self.first.add_script(PROGRAM, SERVER)

    def grow(self, size: int) -> None:
        """Add machines until ``size`` of them run all apps."""
        if size == ALONE:
            return
        if not etcd_of(self.first):
            self.first.ood("cluster", "create")
            self._run_everywhere()
        while len(self.members) < size:
            machine = self._left.pop(0)
            machine.start()
            machine.join(self.first)
            self.members.append(machine)
        names = [one.name for one in self.members]
        for machine in self.members:
            wait_until(partial(machine.sees, *names), f"{machine.name} sees all machines")
        wait_until(self._program_runs, "all machines run the program")

    def _run_everywhere(self) -> None:
        """Unpin the apps from the first machine. All machines can see its files."""
        file = self.first.home / "config.json"
        document = json.loads(file.read_text())
        for app in document["apps"].values():
            app.pop("machines", None)
        file.write_text(json.dumps(document))
        self.first.ood("config", "--reload")

    def _program_runs(self) -> bool:
        workers = self.first.json("status", PROGRAM)["workers"]
        return [one["state"] for one in workers] == ["online"] * len(self.members)

    def ask(self, path: str, body: str = "") -> bytes:
        """Send the first machine's API a GET, or a PATCH if there is a body."""
        token = (self.first.home / "api-token").read_text().strip()
        port = self.first.api_port
        with self.first.network():
            return fetch(port, f"127.0.0.1:{port}", path, token, body)

    def change(self) -> None:
        """Change an app and wait until every machine has applied the change."""
        number = next(self._numbers)
        self.ask("/api/v1/apps/app0", json.dumps({"hsts": number}))
        for machine in self.members:
            wait_until(partial(has_written, machine, str(number)), f"{machine.name} has it")


def has_written(machine: Machine, text: str) -> bool:
    """Return whether a machine's ``config.json`` contains ``text``, without using its API."""
    return text in (machine.home / "config.json").read_text()


def etcd_of(machine: Machine) -> list[psutil.Process]:
    """Return a machine's etcd process. A standalone machine has none."""
    return [one for one in psutil.Process(machine.pid).children() if one.name() == "etcd"]


def most_memory(processes: Iterable[psutil.Process]) -> float:
    """Return the RSS of the largest process in MiB."""
    return max((one.memory_info().rss for one in processes), default=0) / MEBIBYTE


def idle_shares(*meters: Meter) -> list[float]:
    """Return the fraction of a CPU that each meter's processes use while idle."""
    before = [one.seconds() for one in meters]
    elapsed = milliseconds(lambda: time.sleep(IDLE_SECONDS)) / 1000
    return [(one.seconds() - used) / elapsed for one, used in zip(meters, before, strict=True)]


def measure(cluster: Cluster) -> Figures:
    """Measure the cluster at its current size."""
    oods = [one for machine in cluster.members for one in own_processes(machine.pid)]
    etcds = [one for machine in cluster.members for one in etcd_of(machine)]
    meter = Meter(*oods, *etcds)
    works: dict[str, Callable[[], object]] = {
        "status": lambda: cluster.ask("/api/v1/apps"),
        "change": cluster.change,
        "metrics": lambda: cluster.ask("/metrics"),
    }
    used: Figures = {}
    times: dict[str, list[float]] = {}
    for name, work in works.items():
        work()
        before = meter.seconds()
        times[name] = [milliseconds(work) for _ in range(ROUNDS)]
        used[name] = (meter.seconds() - before) * 1000 / ROUNDS
    ood_share, etcd_share = idle_shares(Meter(*oods), Meter(*etcds))
    figures: Figures = {}
    for name, each in times.items():
        # Subtract idle CPU use, which would count for more when a busy host slows the work down.
        figures[name] = used[name] - statistics.mean(each) * (ood_share + etcd_share)
        figures[f"{name} took"] = statistics.median(each)
    return {
        **figures,
        **measure_command(cluster.first),
        "ood idle": 100 * ood_share,
        "etcd idle": 100 * etcd_share,
        "ood memory": most_memory(psutil.Process(one.pid) for one in cluster.members),
        "etcd memory": most_memory(etcds),
    }


def measure_command(machine: Machine) -> Figures:
    """Measure the ``ood status`` command, which is forked from a process that has loaded ood."""
    times = [milliseconds(lambda: machine.ood("status")) for _ in range(COMMANDS)]
    return {"command took": statistics.median(times)}


def measure_all(apps: int, sizes: list[int]) -> Iterator[tuple[Case, Figures]]:
    """Yield the figures of a cluster as it grows."""
    machines = Machines(*(f"server{number}" for number in range(1, max(*sizes, 1) + 1)))
    try:
        cluster = Cluster(machines, apps)
        for size in sizes:
            cluster.grow(size)
            print(f"{apps} apps, {size or 'no'} machines in a cluster", file=sys.stderr)
            yield (apps, size), measure(cluster)
    finally:
        machines.close()


def too_much(results: dict[Case, Figures]) -> Iterator[str]:
    """Yield the figures that grow faster than the number of apps or peers.

    Wall-clock durations are skipped because they depend on the host's load.
    """
    for (one, few), (other, many) in itertools.combinations(results, 2):
        more_apps, more_machines = few == many, one == other and few > 1
        if not (more_apps or more_machines):
            continue
        factor = other / one if more_apps else (many - 1) / (few - 1)
        for name, before in results[one, few].items():
            after = results[other, many][name]
            if not name.endswith("took") and verdict(name, before, after, factor):
                sizes = f"{one} apps on {few or 1} to {other} on {many or 1}"
                yield f"{name}: {after / before:.1f} times as much from {sizes}"


def numbers(text: str) -> list[int]:
    """Parse and sort a list such as ``1,3,7``."""
    return sorted(int(one) for one in text.split(","))


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--apps", type=numbers, default="30,300", help="separated by commas")
    parser.add_argument("--machines", type=numbers, default="1,3,7", help="separated by commas")
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    reason = why_not("etcd")
    if reason:
        raise SystemExit(reason)
    sizes = [ALONE, *arguments.machines]
    results = {case: one for apps in arguments.apps for case, one in measure_all(apps, sizes)}
    if arguments.json:
        print(json.dumps([{"apps": a, "machines": m, **results[a, m]} for a, m in results]))
        return
    print(f"{'apps':13}" + "".join(f"{apps:>8}" for apps, _ in results))
    print(f"{'machines':13}" + "".join(f"{size or 'alone':>8}" for _, size in results))
    for name in next(iter(results.values())):
        cells = "".join(f"{figures[name]:>8.1f}" for figures in results.values())
        print(f"{name:13}{cells}  {UNITS.get(name.split()[-1], 'ms CPU')}")
    for line in too_much(results):
        print(line)


if __name__ == "__main__":
    main()
