"""A server's ordinary life raises no problem, and mails nothing but the deployments.

    OOD_LIFE_SECONDS=3600 python -m tests.integration.alerts.ordinary_life

runs in real time. ``test_ordinary_life.py`` lives one round of it.
"""

from __future__ import annotations

import json
import os
import shutil
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from http.client import HTTPException
from itertools import count, cycle
from typing import Any

from ood.common.speed import SPEED
from ood.problems.ledger import SYMPTOM_SETTLE_SECONDS
from tests.backups.quick import KEY, make_repository
from tests.support.http import Client, get
from tests.support.mailserver import MailServer
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports

SECONDS_DEFAULT = 3600
PAUSE_SECONDS = 30
"""Quiet time after each step, as far as the run is long enough for a round."""
VISIT_SECONDS = 0.5
SERVER = """
require('http').createServer((request, response) => {
  response.statusCode = { '/': 200, '/health': 200, '/bug': 500 }[request.url] ?? 404;
  response.end('VERSION');
}).listen(process.env.PORT);
"""
SCANNED = ("/.env", "/wp-login.php", "/.git/config", "/..%2f..%2fetc/passwd", "/%ff", "/admin")
SITES = ("shop", "blog", "docs")


class Life:
    """A service with a deployed shop, a blog that sleeps, static files and a job.

    :ivar deployments: how many were made since the target was set, including rollbacks.
    """

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.service = RunningOod(environment=environment)
        self.mail = MailServer()
        self.deployments = 0
        self._speed = float(environment.get(SPEED, 1))
        self._versions = count()
        self._over = threading.Event()
        self._stack = ExitStack()
        self._stack.callback(self.mail.close)
        self._stack.callback(self.service.close)
        self.steps: list[Callable[[], None]] = [
            self.deploy,
            self.scan,
            self.wake,
            self.fail_once,
            self.restart,
            self.back_up,
            self.upgrade,
            self.roll_back,
            self.stop_and_start,
            self.add_and_delete,
        ]

    def close(self) -> None:
        self._stack.close()

    def begin(self) -> None:
        service, place = self.service, self.service.home / "backups" / "repository"
        make_repository(place)
        (place / "recovery.key").write_text(KEY)
        service.start()
        source, (shop_port, docs_port) = self._write_shop(), free_ports(2)
        service.ood("init", "shop", source, "--script", "server.js", "--port", str(shop_port))
        self._stack.callback(service.run, "delete", "shop", "--purge", "--yes")  # and its user
        service.ood("config", "-a", "shop", "-s", "healthPath", "/health")
        service.ood("start", "shop")
        service.add_script("blog", SERVER)
        service.ood("config", "-a", "blog", "-s", "instances", "0-1", "-s", "idleTimeout", "2s")
        service.ood("init", "docs", "--static", source, "--port", str(docs_port))
        service.ood("start", "docs")
        (job := service.directory / "report").mkdir()
        (job / "job.js").write_text("console.log('done');")
        options = ("--script", "job.js", "--schedule", "* * * * *")
        service.ood("init", "report", "--cwd", str(job), *options)
        service.ood("start", "report")
        self.mail.subscribe(service)
        visitor = threading.Thread(target=self._visit)
        visitor.start()
        self._stack.callback(visitor.join)
        self._stack.callback(self._over.set)

    def _write_shop(self) -> str:
        source = self.service.directory / "source"
        source.mkdir(exist_ok=True)
        (source / "server.js").write_text(SERVER.replace("VERSION", str(next(self._versions))))
        (source / "index.html").write_text("<h1>Docs</h1>")
        return str(source)

    def _visit(self) -> None:
        while not self._over.wait(VISIT_SECONDS / self._speed):
            with suppress(OSError, HTTPException):
                self._get("shop")

    def _get(self, site: str, path: str = "/") -> int:
        return get(self.service.http_port, f"{site}.localhost", path).status

    def _api(self, method: str, path: str) -> bytes:
        port, token = self.service.api_port, (self.service.home / "api-token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        with Client(port, f"127.0.0.1:{port}") as client:
            answer = client.ask(f"/api/v1{path}", method=method, headers=headers)
        assert answer.status < 300, answer.body
        return answer.body

    # -- steps

    def deploy(self) -> None:
        self.service.ood("deploy", "shop", self._write_shop())
        self.deployments += 1

    def roll_back(self) -> None:
        self.service.ood("rollback", "shop")
        self.deployments += 1

    def scan(self) -> None:
        for site in (*SITES, "unknown"):
            for path in SCANNED * 10:
                self._get(site, path)

    def wake(self) -> None:
        wait_until(lambda: self.service.json("status", "blog")["state"] == "asleep", "it sleeps")
        assert self._get("blog") == 200

    def fail_once(self) -> None:
        assert (self._get("shop", "/bug"), self._get("blog", "/bug")) == (500, 500)

    def restart(self) -> None:
        self.service.ood("restart", "shop")

    def back_up(self) -> None:
        if shutil.which("restic"):
            self.service.ood("backup")

    def upgrade(self) -> None:
        starts = self.service.log().count(" is ready: ")
        self._api("POST", "/renew")
        wait_until(lambda: self.service.log().count(" is ready: ") > starts, "ood is back")

    def stop_and_start(self) -> None:
        self.service.ood("stop", "blog")
        for _ in range(20):
            self._get("blog")
        self._over.wait(2 * SYMPTOM_SETTLE_SECONDS / self._speed)
        self.service.ood("start", "blog")

    def add_and_delete(self) -> None:
        name = f"trial{next(self._versions)}"
        self.service.add_script(name, SERVER)
        self._get(name, "/bug")
        self.service.ood("delete", name, "--yes")

    # -- the outcome

    def faults(self) -> list[str]:
        """Return what an ordinary life shouldn't have caused, after the time that news takes."""
        self._over.wait(120 / self._speed)
        problems: dict[str, Any] = json.loads(self._api("GET", "/problems"))
        faults = [problem["cause"] for problem in (*problems["problems"], *problems["ended"])]
        expected = [subject for subject in self.mail.subjects if "shop runs " in subject]
        faults += [f"mail: {subject}" for subject in self.mail.subjects if subject not in expected]
        if not 0 < len(expected) <= self.deployments:  # close ones share a mail
            faults.append(f"{len(expected)} mails about {self.deployments} deployments")
        return faults


def main() -> None:
    seconds = float(os.environ.get("OOD_LIFE_SECONDS", SECONDS_DEFAULT))
    life = Life({})
    try:
        life.begin()
        began = time.monotonic()
        for number, step in enumerate(cycle(life.steps)):
            elapsed = time.monotonic() - began
            if elapsed >= seconds and number >= len(life.steps):
                break
            print(f"{elapsed:5.0f} s  {step.__name__}, {len(life.mail.mails)} mails", flush=True)
            step()
            threading.Event().wait(min(PAUSE_SECONDS, seconds / len(life.steps)))
        faults = life.faults()
    finally:
        life.close()
    print(f"{len(life.mail.mails)} mails, {life.deployments} deployments")
    if faults:
        raise SystemExit("\n".join(faults))
    print("No problem began, and only the deployments were mailed.")


if __name__ == "__main__":
    main()
