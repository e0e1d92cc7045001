"""Updates, rollbacks and backups of apps with years of data, each beside its baseline.

sudo python benchmarks/data/run.py [--scales 0.1,1] [uploads] [postgres] [sqlite] [disk] [memory]
"""

from __future__ import annotations

import argparse
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import median

import psutil

sys.path.insert(0, str(Path(__file__).parents[2]))

from benchmarks.data.apps import App, Timing, deployed, run, service_on, settle
from tests import FOR_REGISTRY
from tests.support.ood import RunningOod

MB = 10**6
UPLOADS, MANY_UPLOADS, UPLOAD_BYTES = 50_000, 150_000, 1000
VIDEOS, VIDEO_BYTES = 30, 50 * MB
DATABASE_BYTES = {"postgres": 600 * MB, "sqlite": 500 * MB}
UPDATES = 3
"""Those after the first; their median counts."""


def row(title: str, value: float, baseline: float, of: str) -> None:
    print(f"  {title:<38}{value:9.2f}{baseline:9.2f}{value / baseline:7.2f}x  {of}", flush=True)


def later_updates(app: App) -> Timing:
    seconds, waits = zip(*(app.update() for _ in range(UPDATES)), strict=True)
    return Timing(median(seconds), max(waits))


class Twin:
    """The timings of an app without data."""

    def __init__(self, service: RunningOod, store: str) -> None:
        with deployed(service, store) as app:
            self.first, self.later = app.update(), later_updates(app)
            self.rollback = app.roll_back()

    def compare(self, app: App) -> None:
        later = later_updates(app)
        row("later update, s", later.seconds, self.later.seconds, "twin")
        row("  slowest read, s", later.read_wait, self.later.read_wait, "twin")
        wait = app.roll_back().read_wait
        row("rollback --data, slowest read, s", wait, self.rollback.read_wait, "twin")


def uploads(scales: Sequence[float]) -> None:
    with RunningOod() as service:
        twin = Twin(service, "uploads")
        for files in (round(scale * UPLOADS) for scale in scales):
            print(f"{files:,} uploads")
            with deployed(service, "uploads") as app:
                app.grow(files, UPLOAD_BYTES)
                settle()
                copying = run("cp", "-a", app.uploads(), app.source.with_suffix(".copy"))
                more = app.update().seconds - twin.first.seconds
                row("first update, s more than the twin", more, copying, "cp -a")
                second_backup(app)
                twin.compare(app)


def second_backup(app: App) -> None:
    restic = ("restic", "--quiet", "--no-cache", "--repo", app.source.with_suffix(".restic"))
    run(*restic, "init", RESTIC_PASSWORD="x")
    run(*restic, "backup", app.uploads(), RESTIC_PASSWORD="x")
    app.ood("backup", "--to", str(app.source.with_suffix(".backups")))
    settle()
    plain = run(*restic, "backup", app.uploads(), RESTIC_PASSWORD="x")
    row("second backup, s", app.ood("backup", "now"), plain, "restic")


def database(store: str, scales: Sequence[float]) -> None:
    with RunningOod(environment=FOR_REGISTRY) as service:
        twin = Twin(service, store)
        for size in (round(scale * DATABASE_BYTES[store]) for scale in scales):
            print(f"{size // MB} MB in {store}")
            with deployed(service, store) as app:
                app.grow(size)
                first = app.update()
                row("first update, s", first.seconds, twin.first.seconds, "twin")
                row("  slowest read, s", first.read_wait, twin.first.read_wait, "twin")
                settle()
                files = (service.home / "copies" / app.name).glob("[!.]*/**/*")
                kept = sum(file.lstat().st_size for file in files)
                row("its snapshot, MB", kept / MB, size / MB, "data")
                twin.compare(app)


def disk(scales: Sequence[float]) -> None:
    for videos in (round(scale * VIDEOS) for scale in scales):
        size = videos * VIDEO_BYTES
        print(f"{size // MB} MB of large uploads")
        for kind in ("ext4", "xfs"):
            with service_on(kind, 5 * size) as service, deployed(service, "uploads") as app:
                before = shutil.disk_usage(service.home).used
                app.grow(videos, VIDEO_BYTES)
                later_updates(app)
                settle()
                used = shutil.disk_usage(service.home).used - before
                row(f"disk after {UPDATES} updates on {kind}, MB", used / MB, size / MB, "data")
        with service_on("ext4", 7 * size // 4) as service, deployed(service, "uploads") as app:
            app.grow(videos, VIDEO_BYTES)
            free, place = shutil.disk_usage(service.home).free, service.directory / "backups"
            app.ood("backup", "--to", str(place))
            saved = sum(file.stat().st_size for file in place.rglob("*"))
            row("backup to another disk, MB", saved / MB, free / MB, "free space")


def memory(scales: Sequence[float]) -> None:
    for files in (round(scale * MANY_UPLOADS) for scale in scales):
        print(f"{files:,} uploads")
        with RunningOod() as service, deployed(service, "uploads") as app:
            app.grow(files, UPLOAD_BYTES)
            before = psutil.Process(service.pid).memory_info().rss
            app.update()
            app.update()
            after = psutil.Process(service.pid).memory_info().rss
            row("service's memory after 2 updates, MB", after / MB, before / MB, "before")


PARTS = {
    "uploads": uploads,
    "postgres": lambda scales: database("postgres", scales),
    "sqlite": lambda scales: database("sqlite", scales),
    "disk": disk,
    "memory": memory,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="|".join(PARTS))
    parser.add_argument("--scales", default="0.1,1", help="factors for the amount of data")
    options = parser.parse_args()
    for part in options.parts or PARTS:
        PARTS[part]([float(scale) for scale in options.scales.split(",")])


if __name__ == "__main__":
    main()
