"""Time and disk space of an update after a change of one line, beside doing it by hand.

sudo python benchmarks/updates/run.py [--unconfined] [--pm2] [--workers N] [next] [vite] [express]
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

import psutil

sys.path.insert(0, str(Path(__file__).parents[2]))

from benchmarks.replacement.sides import Pm2Side, pm2_program
from ood.system.readonly import STAGING_PREFIX
from tests import FOR_REGISTRY
from tests.support.ood import OOD, RunningOod, as_root, wait_until
from tests.support.ports import free_ports

UPDATES = 3
"""The disk is measured after the second one, and the third shows what a further release takes."""
INSTALL_SECONDS_MAX = 900
SECONDS_WITH_ONE_WORKER, SECONDS_WITH_MORE_WORKERS, SECONDS_BEYOND_BUILD = 2.0, 2.5, 3.5
"""The goals for an update: of an app without a build, and of one with it."""
NEXT = {
    "package.json": {
        "scripts": {"build": "next build", "start": "next start"},
        "dependencies": {"next": "16.5.3", "react": "^19", "react-dom": "^19"},
    },
    "app/layout.js": "export default ({ children }) => <html><body>{children}</body></html>;",
    "app/page.js": 'import Button from "./button"; export default () => <p>VERSION<Button /></p>;',
    "app/button.js": '"use client"; export default () => <button onClick={() => {}}>go</button>;',
}
VITE = {
    "package.json": {
        "type": "module",
        "scripts": {"build": "vite build"},
        "devDependencies": {"vite": "^8.4.6"},
    },
    "index.html": '<p>VERSION</p><script type="module" src="/main.js"></script>',
    "main.js": 'document.title = "VERSION";',
}
EXPRESS = {
    "package.json": {"scripts": {"start": "node server.js"}, "dependencies": {"express": "^5"}},
    "server.js": 'require("express")().get("/", (_, to) => to.send("VERSION"))'
    ".listen(process.env.PORT);",
}
PROJECTS = {"next": NEXT, "vite": VITE, "express": EXPRESS}
PM2_SCRIPTS = {
    "next": 'process.argv[2] = "start"; require(`${process.cwd()}/node_modules/.bin/next`);',
    "express": "require(`${process.cwd()}/server.js`);",
}
STEP = re.compile(r"^ *(\d+\.\d) s  ([a-z]+(?: [a-z']+)*)", re.MULTILINE)
"""A step as ood prints it to a pipe: when it began, and its name without the details."""
REST = "the rest"
"""The last step, and the start and end of the command itself."""

Steps = dict[str, float]
"""Seconds by step."""


@dataclass
class Side:
    """The measurements of one way to update.

    :ivar directories: all that it stores, including npm's downloads.
    """

    directories: tuple[Path, ...]
    seconds: list[float] = field(default_factory=list)
    processor_seconds: list[float] = field(default_factory=list)
    megabytes: list[float] = field(default_factory=list)
    steps: list[Steps] = field(default_factory=list)

    def measure(self, update: Callable[[], Steps]) -> None:
        os.sync()
        began, used = time.monotonic(), processor_seconds()
        steps = update()
        self.seconds.append(time.monotonic() - began)
        self.steps.append({**steps, REST: self.seconds[-1] - sum(steps.values())})
        self.processor_seconds.append(processor_seconds() - used)
        present = [str(path) for path in self.directories if path.exists()]
        total = run(Path("/"), "du", "-sck", *present).splitlines()[-1]  # links count once
        self.megabytes.append(int(total.split()[0]) / 1024)

    def median(self, step: str) -> float:
        return statistics.median(steps.get(step, 0) for steps in self.steps)


def processor_seconds() -> float:
    """Return the time that this process and all its descendants have used."""
    own, total = psutil.Process(), 0.0
    for process in (own, *own.children(recursive=True)):
        try:
            total += sum(process.cpu_times()[:4])
        except psutil.NoSuchProcess:
            continue
    return total


def run(directory: Path, *command: str, env: dict[str, str] | None = None) -> str:
    return subprocess.run(
        command, cwd=directory, env=env, check=True, capture_output=True, text=True
    ).stdout


def commit(source: Path, project: str, version: int) -> None:
    for name, content in PROJECTS[project].items():
        text = content if isinstance(content, str) else json.dumps({"name": project, **content})
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_text(text.replace("VERSION", f"version {version}"))
    if not version:
        run(source, "git", "init", "-q")
        run(source, "npm", "install", "--package-lock-only", "--no-audit", "--no-fund")
    run(source, "git", "add", ".")
    run(source, "git", "-c", "user.name=x", "-c", "user.email=x@example.com", "commit", "-qm", "x")


@contextmanager
def updated(
    service: RunningOod,
    project: str,
    *,
    confined: bool = True,
    updates: int = UPDATES,
    workers: int = 1,
    pm2: str = "",
) -> Iterator[tuple[str, Side, Side]]:
    """Yield an app's name, and the measurements of its updates by hand and by ood.

    :param pm2: the ``pm2`` command, if an update by hand ends with its reload.
    """
    name = f"{project}-{os.getpid()}.test"
    source, checkout = service.directory / project, service.directory / f"{project}-by-hand"
    cache = checkout.with_suffix(".npm")
    env = {**service.environment, "npm_config_cache": str(cache), "NEXT_TELEMETRY_DISABLED": "1"}

    def by_hand() -> Steps:
        began = time.monotonic()
        run(checkout, "git", "pull", "-q")
        fetched = time.monotonic()
        run(checkout, "npm", "run", "--if-present", "build", env=env)
        return {"fetching": fetched - began, "building": time.monotonic() - fetched}

    def with_reload(server: Pm2Side) -> Steps:
        steps = by_hand()
        server.reload()
        check_page(server.port)
        return steps

    def check_page(port: int) -> None:
        url = f"http://127.0.0.1:{port}/"
        page = run(source, "curl", "-sf", "--noproxy", "*", "-H", f"Host: {name}", url)
        assert f"version {version}" in page, f"{name} serves {page[:200]}"

    commit(source, project, 0)
    run(service.directory, "git", "clone", "-q", str(source), str(checkout))
    run(checkout, "npm", "ci", "--no-audit", "--no-fund", env=env)
    by_hand()
    add(service, name, source, confined=confined)
    if workers > 1:
        service.ood("scale", name, str(workers))
    reloaded = None
    if pm2 and project in PM2_SCRIPTS:
        reloaded = Pm2Side(f'process.chdir("{checkout}"); {PM2_SCRIPTS[project]}', workers, pm2)
    try:
        wait_for_cleanup(service)
        if reloaded is not None:
            reloaded.start()
        hand = Side((checkout, cache))
        ood = Side((service.home / "apps" / name, service.home / "copies" / name))
        for version in range(1, updates + 1):
            commit(source, project, version)
            hand.measure(by_hand if reloaded is None else lambda: with_reload(reloaded))
            ood.measure(lambda: steps_of(service, "update", name))
            check_page(service.http_port)
        yield name, hand, ood
    finally:
        if reloaded is not None:
            reloaded.stop()
        service.ood("delete", name, "--purge", "--yes")


def compare(service: RunningOod, project: str, *, confined: bool, pm2: str, workers: int) -> None:
    with updated(service, project, confined=confined, pm2=pm2, workers=workers) as measured:
        name, hand, ood = measured
        report(project, hand, ood, workers)
        cloning = statistics.median(clone_seconds(service, name) for _ in range(UPDATES))
        ratio = cloning / statistics.median(ood.seconds)
        print(f"{'clone, s':<42}{cloning:9.1f}")
        verdict = "met" if ratio <= 1 else "MISSED"
        print(f"{'  relative to the update':<42}{ratio:9.2f}{1:18.2f}  {verdict}", flush=True)


def add(service: RunningOod, name: str, source: Path, *, confined: bool) -> None:
    port = () if source.name == "vite" else ("--port", str(*free_ports(1)))
    done = service.run("init", name, f"file://{source}", *port, seconds=INSTALL_SECONDS_MAX)
    assert done.returncode == 0, done.stdout + done.stderr
    if not confined:
        service.ood("config", "-a", name, "-s", "confine", "false")
    service.ood("start", name)


def wait_for_cleanup(service: RunningOod) -> None:
    """Wait until ood has freed the files that read-only ones have replaced."""
    wait_until(lambda: not any(service.home.glob(f"apps/*/{STAGING_PREFIX}*")), "ood has tidied up")


def steps_of(service: RunningOod, *command: str) -> Steps:
    done = subprocess.run(  # unlike service.run, this includes the command's own start
        (*OOD, *as_root(command)),
        env=service.environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=INSTALL_SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    steps: Steps = defaultdict(float)
    for (began, step), (ended, _) in pairwise(STEP.findall(done.stderr)):
        steps[step.removesuffix(" file")] += float(ended) - float(began)  # of the source's URL
    return steps


def clone_seconds(service: RunningOod, name: str) -> float:
    os.sync()
    began = time.monotonic()
    done = service.run("clone", name, f"staging.{name}", seconds=INSTALL_SECONDS_MAX)
    seconds = time.monotonic() - began
    assert done.returncode == 0, done.stdout + done.stderr
    service.ood("delete", f"staging.{name}", "--purge", "--yes")
    return seconds


def goal_seconds(project: str, by_hand: float, workers: int) -> float:
    """Return how long an update may take."""
    if project != "express":
        return by_hand + SECONDS_BEYOND_BUILD
    return SECONDS_WITH_ONE_WORKER if workers == 1 else SECONDS_WITH_MORE_WORKERS


def report(project: str, hand: Side, ood: Side, workers: int) -> None:
    """Print the median of the times, and the disk space."""
    times = [statistics.median(side.seconds) for side in (ood, hand)]
    used = [statistics.median(side.processor_seconds) for side in (ood, hand)]
    disk, further = hand.megabytes[1], ood.megabytes[2] - ood.megabytes[1]
    rows = (
        ("update, s", *times, goal_seconds(project, times[1], workers)),
        *((f"  {step}", ood.median(step), hand.median(step), None) for step in ood.steps[-1]),
        ("processor, s", *used, None),
        ("disk after two, MB", ood.megabytes[1], disk, 2.5 * disk),
        ("  one more, MB", further, hand.megabytes[2] - disk, disk / 4),
    )
    print(f"{project:<42}{'ood':>9}{'by hand':>9}{'goal':>9}")
    for title, ours, theirs, goal in rows:
        verdict = "" if goal is None else f"{goal:9.1f}  {'met' if ours <= goal else 'MISSED'}"
        print(f"{title:<42}{ours:9.1f}{theirs:9.1f}{verdict}", flush=True)


def main() -> None:
    """Run the benchmark for the projects that the command line names, by default all."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("projects", nargs="*", metavar="|".join(PROJECTS))
    parser.add_argument("--unconfined", action="store_true", help="as sites of earlier versions")
    parser.add_argument("--pm2", action="store_true", help="by hand, end with pm2 reload")
    parser.add_argument("--workers", type=int, default=1)
    options = parser.parse_args()
    with RunningOod(environment=FOR_REGISTRY) as service:
        pm2 = pm2_program(None, service.directory / "pm2") if options.pm2 else ""
        for project in options.projects or PROJECTS:
            compare(
                service, project, confined=not options.unconfined, pm2=pm2, workers=options.workers
            )


if __name__ == "__main__":
    main()
