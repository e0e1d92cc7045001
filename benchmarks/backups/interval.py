"""Frequent backups of a live app with uploads and PostgreSQL, over SFTP on loopback.

sudo python benchmarks/backups/interval.py [--uploads 50000] [--megabytes 600] [--minutes 60]

To measure another installation of ood, set OOD_TEST_PYTHON to its Python.
"""

from __future__ import annotations

import argparse
import os
import sys
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).parents[2]))

from benchmarks.data.apps import App, deployed
from tests import FOR_REGISTRY
from tests.support.http import Client
from tests.support.ood import RunningOod
from tests.support.sshd import SshServer

MB = 10**6
READ_SECONDS, WRITE_SECONDS, UPLOAD_SECONDS, STATUS_SECONDS = 0.05, 1.0, 10.0, 20.0
"""Pauses between two of each."""


class Sample(NamedTuple):
    """A request or a backup."""

    began: float
    seconds: float
    ok: bool = True

    def overlaps(self, other: Sample) -> bool:
        return self.began < other.began + other.seconds and other.began < self.began + self.seconds


def upload(app: App, size: int) -> bool:
    data, name = app.service.home / "apps" / app.name / "data", os.urandom(16).hex()
    file, owner = data / name[:2] / f"{name}.png", data.stat()
    file.parent.mkdir(exist_ok=True)
    file.write_bytes(os.urandom(size))
    for path in (file.parent, file):
        os.chown(path, owner.st_uid, owner.st_gid)
    return True


def request(app: App, method: str) -> bool:
    try:
        with Client(app.service.http_port, app.name) as client:
            return client.ask(method=method).status == 200
    except OSError:
        return False


def repeat(action: Callable[[], bool], pause: float, over: threading.Event) -> list[Sample]:
    samples = []
    while not over.wait(pause):
        began, ok = time.time(), action()
        samples.append(Sample(began, time.time() - began, ok))
    return samples


def megabytes(repository: Path) -> float:
    return sum(file.stat().st_size for file in repository.glob(f"*/**/{'?' * 64}")) / MB


def watch(app: App, repository: Path, minutes: float) -> list[Sample]:
    """Print each backup once it has ended, and return them all."""
    backups: list[Sample] = []
    size, end, last = megabytes(repository), time.monotonic() + 60 * minutes, None
    while True:
        status = app.service.json("status")["backups"]
        assert not status["error"], status["error"]
        if not status["running"]:
            good = status["apps"][app.name]["good"]
            if last not in {None, good}:
                began = datetime.fromisoformat(good.replace("Z", "+00:00")).timestamp()
                ended = max(file.stat().st_mtime for file in (repository / "snapshots").iterdir())
                backups.append(Sample(began, ended - began))
                before, size = size, megabytes(repository)
                print(f"{good} {ended - began:6.1f} s {size - before:+7.1f} MB", flush=True)
            last = good
            if time.monotonic() >= end:
                return backups
        threading.Event().wait(STATUS_SECONDS)


def report(title: str, samples: Sequence[Sample]) -> None:
    if times := sorted(1000 * sample.seconds for sample in samples):
        print(
            f"{title:<24}{len(times):6} requests, {sum(not one.ok for one in samples)} failed; "
            f"median {times[len(times) // 2]:.1f} ms, p99 {times[len(times) * 99 // 100]:.1f} ms, "
            f"slowest {times[-1]:.0f} ms"
        )


def measure(app: App, options: argparse.Namespace) -> None:
    app.grow(options.megabytes * MB)
    for _ in range(options.uploads):
        upload(app, options.upload_bytes)
    repository, over = app.service.directory / "repository", threading.Event()
    first = app.ood("backup", "--to", f"sftp://other/{repository}")
    print(f"first backup: {first:.1f} s, {megabytes(repository):.1f} MB", flush=True)
    app.ood("config", "-a", app.name, "-s", "backupInterval", options.interval)
    with ThreadPoolExecutor() as pool:
        reads = pool.submit(repeat, partial(request, app, "GET"), READ_SECONDS, over)
        writes = pool.submit(repeat, partial(request, app, "POST"), WRITE_SECONDS, over)
        files = pool.submit(
            repeat, partial(upload, app, options.upload_bytes), UPLOAD_SECONDS, over
        )
        try:
            backups = watch(app, repository, options.minutes)
        finally:
            over.set()
    assert backups, app.service.log()
    print(f"{len(files.result())} new uploads; repository: {megabytes(repository):.1f} MB")
    for kind, samples in (("reads", reads.result()), ("writes", writes.result())):
        during = {sample for sample in samples if any(map(sample.overlaps, backups))}
        report(f"{kind} during backups", [*during])
        report(f"{kind} between backups", [*({*samples} - during)])
    app.ood("config", "-a", app.name, "--unset", "backupInterval")
    print(f"with the default interval:\n{app.service.run('status').stdout}")
    print(f"restore test of the last backup: {app.ood('backup', 'check'):.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--uploads", type=int, default=50_000)
    parser.add_argument("--upload-bytes", type=int, default=1000)
    parser.add_argument("--megabytes", type=int, default=600, help="in PostgreSQL")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--interval", default="5m")
    options = parser.parse_args()
    server = SshServer()
    try:
        os.environ["PATH"] = f"{server.directory}:{os.environ['PATH']}"
        with RunningOod(environment=FOR_REGISTRY) as service, deployed(service, "postgres") as app:
            measure(app, options)
    finally:
        server.stop()


if __name__ == "__main__":
    main()
