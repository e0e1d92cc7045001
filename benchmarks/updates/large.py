"""Deployments of large apps, each beside its baseline and its goal.

sudo python benchmarks/updates/large.py [--uploads N] [init] [next] [uploads]
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from benchmarks.data.apps import deployed, run
from benchmarks.data.run import UPLOAD_BYTES, UPLOADS, later_updates
from benchmarks.updates.run import Steps, goal_seconds, steps_of, updated, wait_for_cleanup
from tests import FOR_REGISTRY
from tests.support.ood import FreshOod, RunningOod

PACKAGE = "parse-server@9.12.0"
READ_ONLY = "making the release read"
"""The name of that step, up to its hyphen."""


def row(title: str, seconds: float, baseline: float, of: str, goal: float) -> None:
    verdict = f"goal {goal:.1f} s {'met' if seconds <= goal else 'MISSED'}"
    figures = f"{seconds:6.1f} s{seconds / baseline:6.2f}x {of:<12}{baseline:6.1f} s"
    print(f"{title:<30}{figures}  {verdict}", flush=True)


def show(steps: Steps) -> None:
    for step, seconds in steps.items():
        print(f"  {step[:28]:<28}{seconds:6.1f} s", flush=True)


def init(service: RunningOod, apps: ExitStack) -> None:
    name, by_hand = f"init-{os.getpid()}.test", service.directory / "by-hand"
    options = ("--no-audit", "--no-fund", "--loglevel=error", f"--cache={by_hand}.npm")
    npm = run("npm", "install", *options, "--prefix", by_hand, PACKAGE)
    copying = run("cp", "-a", by_hand, f"{by_hand}.copy")
    os.sync()
    began = time.monotonic()
    steps = steps_of(service, "init", name, f"npm:{PACKAGE}")
    seconds = time.monotonic() - began - steps.pop("fetching", 0)  # of Node.js
    apps.callback(service.ood, "delete", name, "--purge", "--yes")
    row("making the release read-only", steps[READ_ONLY], copying, "cp -a", 3 * copying)
    row("init of Parse Server", seconds, npm, "npm install", 1.2 * npm)
    show(steps)
    wait_for_cleanup(service)


def next_js(service: RunningOod, apps: ExitStack) -> None:
    _, hand, ood = apps.enter_context(updated(service, "next", updates=2, workers=2))
    goal = goal_seconds("next", hand.seconds[1], workers=2)
    row("update of Next.js", ood.seconds[1], hand.seconds[1], "by hand", goal)
    show(ood.steps[1])


def uploads(count: int, service: RunningOod, apps: ExitStack) -> None:
    app = apps.enter_context(deployed(service, "uploads"))
    app.update()
    empty = later_updates(app).seconds
    app.grow(count, UPLOAD_BYTES)
    app.update()
    row(f"update with {count:,} uploads", later_updates(app).seconds, empty, "empty", 1.2 * empty)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="init|next|uploads")
    parser.add_argument("--uploads", type=int, default=UPLOADS, metavar="N")
    options = parser.parse_args()
    parts = {"init": init, "next": next_js, "uploads": partial(uploads, options.uploads)}
    os.environ.update(FOR_REGISTRY)
    # Apps are deleted last: ext4 creates files more slowly after many were removed.
    with FreshOod() as service, ExitStack() as apps:
        for part in options.parts or parts:
            parts[part](service, apps)


if __name__ == "__main__":
    main()
