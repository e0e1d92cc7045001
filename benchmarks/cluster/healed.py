"""How long clients reach the wrong machine after a network partition heals.

    python benchmarks/cluster/healed.py [--rounds 6] [--json]

Two machines run keepalived with ood's configuration, and both hold the floating address during the
partition. Afterwards, clients go to the wrong one until their ARP entry is corrected. "repeated" is
ood's configuration, which announces the address periodically; "once" omits that.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from contextlib import closing
from pathlib import Path

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from ood.cluster.address.configuration import GARP_SECONDS  # noqa: E402 - needs the path above
from tests.support.machines import Machines, why_not  # noqa: E402
from tests.support.ood import wait_until  # noqa: E402
from tests.support.vrrp import FloatingName  # noqa: E402

REFRESH = f"vrrp_garp_master_refresh {GARP_SECONDS}"
CONFIGURATIONS = {"repeated": ("", ""), "once": (REFRESH, "")}
"""Edits to ood's configuration: with and without repeated gratuitous ARP."""
KEEPS, LOSES = "server1", "server2"
QUIET_SECONDS = 5.0
"""A round ends once all requests have reached the right machine for this long."""


def measure(floating: FloatingName, machines: Machines) -> float:
    """Return the seconds from the end of a partition to the last misdirected request."""
    machines.part({KEEPS}, {LOSES})
    wait_until(lambda: floating.answering() == LOSES, "a visitor goes to the other machine")
    machines.heal()
    began = last = time.monotonic()
    while time.monotonic() - last < QUIET_SECONDS:
        if floating.answering() != KEEPS:
            last = time.monotonic()
    return last - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if reason := why_not("keepalived"):
        sys.exit(reason)
    found: dict[str, list[float]] = {}
    for name, edit in CONFIGURATIONS.items():
        with closing(Machines(KEEPS, LOSES)) as machines:
            floating = FloatingName(machines, edit)
            wait_until(lambda floating=floating: floating.answering() == KEEPS, "it has a machine")
            found[name] = [measure(floating, machines) for _ in range(options.rounds)]
        if not options.json:
            print(f"{name:9}", *(f"{seconds:6.1f} s" for seconds in sorted(found[name])))
    if options.json:
        print(json.dumps(found))


if __name__ == "__main__":
    main()
