"""A site in a temporary home, under the real watch."""

from __future__ import annotations

import shutil
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.composition.intrusions import describe_watched_app
from ood.events.bus import Event, EventBus
from ood.intrusions.service import LOOK_SECONDS, IntrusionMonitor
from ood.model.document import App, Document
from ood.persistent_files.release_tree import AppFiles
from ood.system.accounts import find_account
from tests.support.ood import wait_until

SCRIPT = b"#!/bin/sh\n"
PROGRAM = b"\x7fELF stand-in"


def write(path: Path, content: bytes = PROGRAM, mode: int = 0o755) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)
    return path


class SiteCase(SynchronousTestCase):
    """The site ``shop`` runs a release that came with a script and a package's program."""

    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-signs-")).resolve()
        self.addCleanup(shutil.rmtree, self.home)
        self.files = self.home / "apps/shop"
        self.data, self.release = self.files / "data", self.files / "releases/1"
        self.data.mkdir(parents=True)
        write(self.release / "bin/www", SCRIPT)
        write(self.release / "node_modules/tool/tool")
        self.ship("1")
        self.app = App(cwd=str(self.release), release="1", script="bin/www", confine=True)
        self.clock, self.bus = Clock(), EventBus()
        self.events: list[Event] = []
        self.bus.subscribe(self.events.append)
        self.describe = partial(describe_watched_app, self.home / "apps", self.home / "run")

    def ship(self, name: str) -> None:
        with AppFiles.opened(self.files, find_account(None, None)) as site:
            release = site.release(name)
            release.write_manifest(release.files)

    def start(self, **settings: Any) -> None:
        self.intrusions = IntrusionMonitor(
            self.home / "signs",
            self.clock,
            maybeDeferred,
            self.bus,
            describe=self.describe,
            workers=lambda _: (),
            remark=lambda *_: None,
        )
        self.configure(**settings)
        self.intrusions.startService()
        self.addCleanup(self.intrusions.stopService)
        self.let_file_time_pass()
        self.look()

    def configure(self, **settings: Any) -> None:
        self.app = msgspec.structs.replace(self.app, **settings)
        self.intrusions.converge(Document(apps={"shop": self.app}))

    def let_file_time_pass(self) -> None:
        """Wait until new files are stamped later than now: the kernel's clock for them lags."""
        probe = self.home / "probe"
        for _ in range(2):
            before = write(probe).stat().st_ctime_ns + 10_000_000
            wait_until(lambda before=before: write(probe).stat().st_ctime_ns > before, "a tick")

    def look(self) -> list[str]:
        """Let the watch look once; return the subjects of the signs, relative to the data."""
        self.clock.advance(LOOK_SECONDS)
        findings = self.intrusions.findings("shop")
        return [finding.subject.removeprefix(f"{self.data}/") for finding in findings]

    def run_now(self, work: Any) -> Any:
        return self.successResultOf(Deferred.fromCoroutine(work))

    def dismiss(self, *, expected: bool = False) -> None:
        self.run_now(self.intrusions.dismiss("shop", expected=expected))
