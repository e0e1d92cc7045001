"""Memory and CPU use of an idle ood, and the response time of ``ood status``.

python benchmarks/idle/run.py [--json]

Needs root, because only root can see which physical pages processes share.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import struct
import sys
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.http import get  # noqa: E402 - needs the path above
from tests.support.ood import FreshOod, RunningOod, wait_until  # noqa: E402

IDLE_SECONDS = 10
COMMANDS = 10
MEBIBYTE = 1 << 20
SITE = ROOT / "examples" / "site"
PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
IN_MEMORY, OF_FILE, PAGE_NUMBER = 1 << 63, 1 << 61, (1 << 55) - 1
"""Bits of an entry of /proc/PID/pagemap."""


def own_processes(pid: int) -> list[psutil.Process]:
    """Return the service and the processes that it forked, excluding workers."""
    service = psutil.Process(pid)
    forked = [one for one in service.children(recursive=True) if one.exe() == service.exe()]
    return [service, *forked]


def pages(pid: int, bits: int = IN_MEMORY) -> set[int]:
    """Return the numbers of a process's physical pages that have all of ``bits`` set."""
    found = set()
    maps = Path(f"/proc/{pid}/maps").read_text()
    with open(f"/proc/{pid}/pagemap", "rb") as pagemap:
        for line in maps.splitlines():
            if line.endswith("[vsyscall]"):  # not backed by process memory
                continue
            begin, end = (int(one, 16) // PAGE_BYTES for one in line.split()[0].split("-"))
            entries = os.pread(pagemap.fileno(), (end - begin) * 8, begin * 8)
            found |= {
                entry & PAGE_NUMBER
                for (entry,) in struct.iter_unpack("=Q", entries)
                if entry & bits == bits
            }
    return found


def memory(processes: Sequence[psutil.Process]) -> dict[str, float]:
    """Return the MiB that are private to each process, shared by several, and mapped from files.

    Each page counts once, even if other programs use it, too.
    """
    titles = ["service", *(one.cmdline()[0] for one in processes[1:])]
    files = set().union(*(pages(one.pid, IN_MEMORY | OF_FILE) for one in processes))
    used = dict(zip(titles, (pages(one.pid) - files for one in processes), strict=True))
    users = Counter(page for one in used.values() for page in one)
    counts = {title: sum(users[page] == 1 for page in one) for title, one in used.items()}
    counts["shared"] = sum(count > 1 for count in users.values())
    counts["files"] = len(files)
    return {title: round(count * PAGE_BYTES / MEBIBYTE, 1) for title, count in counts.items()}


def seconds_used(processes: list[psutil.Process]) -> float:
    """Return the total CPU time of the processes."""
    return sum(times.user + times.system for times in (one.cpu_times() for one in processes))


def idle(pid: int) -> dict[str, Any]:
    """Measure ood's own processes while they are idle."""
    processes = own_processes(pid)
    before = seconds_used(processes)
    time.sleep(IDLE_SECONDS)
    used = seconds_used(processes) - before
    parts = memory(processes)
    return {
        "memoryMiB": round(sum(parts.values()), 1),
        "partsMiB": parts,
        "cpuPercent": round(max(0.0, 100 * used / IDLE_SECONDS), 2),
    }


def add_sites(ood: RunningOod) -> None:
    """Add two Node sites, a static site and a proxy site, and request each once."""
    for name in ("first", "second"):
        ood.add(name, SITE)
    ood.ood("init", "files", "--static", str(SITE / "public"))
    ood.ood("init", "elsewhere", "--upstream", f"http://127.0.0.1:{ood.api_port}")
    for name in ("files", "elsewhere"):
        ood.ood("start", name)
    for name in ("first", "second", "files", "elsewhere"):
        get(ood.http_port, f"{name}.localhost", "/")


def status_seconds(ood: RunningOod) -> dict[str, Any]:
    """Time ``ood status``, including interpreter startup."""
    times = []
    for _ in range(COMMANDS):
        begun = time.monotonic()
        ood.ood("status")
        times.append(time.monotonic() - begun)
    return {"medianMs": round(statistics.median(times) * 1000), "maxMs": round(max(times) * 1000)}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    environment = {"PYTHONDONTWRITEBYTECODE": ""}
    with FreshOod(environment=environment):
        pass  # the first start may compile modules, which uses extra memory
    with FreshOod(environment=environment) as ood:
        result = {}
        for number in (1, 2):
            ood.ood("config", "-s", "edges", str(number))
            wait_until(
                lambda number=number: len(ood.edges()) == number, f"there are {number} edges"
            )
            result[f"edges{number}"] = idle(ood.pid)
        add_sites(ood)
        result["fourSites"] = idle(ood.pid)
        result["oodStatus"] = status_seconds(ood)
    if arguments.json:
        print(json.dumps(result, indent=2))
        return
    for name, one in result.items():
        if name != "oodStatus":
            print(f"{name:18} {one['memoryMiB']:>6} MiB  {one['cpuPercent']} % of a core")
    parts = result["fourSites"]["partsMiB"]
    print("of these MiB:", ", ".join(f"{title} {size}" for title, size in parts.items()))
    status = result["oodStatus"]
    print(f"{'ood status':18} {status['medianMs']:>6} ms median  {status['maxMs']} ms at most")


if __name__ == "__main__":
    main()
