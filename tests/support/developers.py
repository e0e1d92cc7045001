"""A service with two sandboxed apps, for tests of what their developers can reach."""

from __future__ import annotations

import json
import os
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common import landlock
from tests.support.ood import RunningOod

SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT);"
SECRET = "only the neighbour knows this"


def write_source(directory: Path, version: int) -> Path:
    (directory / "themes").mkdir(parents=True, exist_ok=True)
    (directory / "themes/README.md").write_text("Themes go here.")
    (directory / "package.json").write_text(json.dumps({"scripts": {"start": "node server.js"}}))
    (directory / "server.js").write_text(f"{SERVER} // {version}")
    (directory / "settings.json").write_text("{}\n")
    return directory


class DeveloperCase(SynchronousTestCase):
    """:ivar app: has the persistent directory ``themes``.
    :ivar other: has ``secret`` in its data directory.
    """

    def setUp(self) -> None:
        if os.geteuid() != 0 or not landlock.version():
            raise SkipTest("only root can sandbox an app, with Landlock")
        self.service = self.create_service()
        self.service.start()
        self.app, self.other = (f"{name}{os.getpid()}.test" for name in ("shop", "blog"))
        self.source = write_source(self.service.directory / "source", 1)
        for name in (self.app, self.other):
            self.addCleanup(self.service.run, "delete", name, "--purge")
            self.service.ood("init", name, str(self.source), "-s", "shared", "themes/")
        self.as_app(f"echo {SECRET} >~/secret", self.other)
        self.secret = self.service.home / "apps" / self.other / "data/secret"

    def create_service(self) -> RunningOod:
        service = RunningOod()
        self.addCleanup(service.close)
        return service

    def as_app(self, script: str, app: str = "") -> str:
        return self.service.ood("run", app or self.app, "--", "sh", "-ec", script)

    def update(self) -> None:
        self.service.ood("deploy", self.app, str(write_source(self.source, 2)))
