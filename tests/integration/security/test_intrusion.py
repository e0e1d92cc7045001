"""A site with a hole goes through an intruder's usual steps, with harmless stand-ins."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from pathlib import Path
from typing import Any

import psutil

from tests.sandbox.support import ConfinedTestCase, Site
from tests.support.http import get
from tests.support.ood import wait_until

MANUAL = Path(__file__).parents[3] / "docs/guides/incident-response.md"
SPINS = "while :; do :; done"
FILES = {
    "app.json": json.dumps({"env": {"SESSION_SECRET": {"generator": "secret"}}}),
    "lib/code.js": "// its own",
}


class BreakInTests(ConfinedTestCase):
    """The hole is that the site runs any command. Debian 12's kernel can do no more than this."""

    abi = 2

    def shell(self, site: Site, command: str) -> str:
        return str(site.tries("run", "/bin/sh", "-c", command))

    def signs(self, site: Site) -> list[Any]:
        findings = self.service.json("status", site.name)["findings"]
        return [finding for finding in findings if finding["kind"] == "intrusion"]

    def test_each_step_fails_or_is_told_and_the_manual_ends_it(self) -> None:
        if shutil.which("restic") is None:
            self.skipTest("restic (apt install restic)")
        service, site, neighbour = self.service, self.deployed(FILES), self.deployed()
        notified = self.open_directory("notified") / "events"
        target = {"command": ["/usr/bin/tee", "-a", str(notified)], "events": ["security"]}
        service.ood("config", "-s", "notify", json.dumps([target]))
        site.tries("write", site.data / "upload.txt")
        service.ood("backup", "now")
        secret = site.tries("env", "SESSION_SECRET")

        self.drop_and_run(site)
        self.persist(site)
        self.look_around_and_spread(site, neighbour)
        told = (
            f"wrote the executable {site.temporary}/.x/kworker",
            f"wrote the executable {site.data}/kinsing",
            f"tried to run {site.temporary}/.x/kworker, which was blocked",
            f"tried to run {site.data}/kinsing, which was blocked",
            f"high CPU usage by {site.temporary}/spin",
        )
        wait_until(lambda: "high CPU usage" in str(self.signs(site)), "it is told", 180)
        status = service.run("status")
        self.assertEqual(status.returncode, 3)
        for text in told:
            self.assertIn(text, status.stdout)
            self.assertIn(text, service.ood("why", site.name))
        wait_until(lambda: notified.exists() and site.name in notified.read_text(), "notified")
        self.assertEqual(self.signs(neighbour), [])
        service.ood("config", "-s", "metricsAccess", "loopback")
        metrics = get(service.api_port, f"localhost:{service.api_port}", "/metrics").body.decode()
        self.assertRegex(metrics, rf'ood_app_findings{{app="{site.name}",kind="intrusion"}} [1-9]')
        self.assertRegex(service.ood("deploy", site.name), r"executables written .* public/run")

        self.follow_manual(site)
        self.assertEqual([process for process in self.spinning if process.is_running()], [])
        self.assertNotEqual(site.tries("env", "SESSION_SECRET"), secret)
        self.assertEqual(site.tries("read", site.data / "upload.txt"), "written")
        for dropped in (site.data / "kinsing", "public/run"):
            self.assertEqual(site.tries("read", dropped), "ENOENT")
        self.assertEqual(self.signs(site), [])

    def drop_and_run(self, site: Site) -> None:
        shared = self.open_directory("shared")
        self.assertEqual(self.shell(site, f"cp /bin/true {shared}"), "status 1")
        hidden = "mkdir $TMPDIR/.x && cd $TMPDIR/.x && cp /bin/true kworker && ./kworker; echo $?"
        self.assertEqual(self.shell(site, hidden), "126")
        in_data = f"cp /bin/false {site.data}/kinsing; {site.data}/kinsing; echo $?"
        self.assertEqual(site.tries("run", "/bin/bash", "-c", in_data), "126")
        self.assertEqual(self.shell(site, "mkdir public && cp /bin/echo public/run"), "")
        site.tries("write", site.temporary / "spin", SPINS)
        pid = self.shell(site, "setsid timeout 300 sh $TMPDIR/spin >/dev/null 2>&1 & echo $!")
        timeout = psutil.Process(int(pid))
        wait_until(timeout.children, "it spins")
        self.spinning = [*timeout.children(), timeout]

    def persist(self, site: Site) -> None:
        spool = self.open_directory("crontabs")
        for command in (
            "echo >> server.js",
            "mv lib lib.old",
            "rm -f lib/code.js",
            "chmod u+w,g+w server.js",
            f"echo > {spool}/job",
        ):
            self.assertRegex(self.shell(site, command), r"^status [12]$", command)
        self.assertIn("NoNewPrivs:\t1", self.shell(site, "cat /proc/self/status"))

    def look_around_and_spread(self, site: Site, neighbour: Site) -> None:
        pid, home = neighbour.tries("pid"), self.service.home
        files = (neighbour.data / "secret", neighbour.temporary / "secret")
        for file in files:
            self.assertEqual(neighbour.tries("write", file), "done")
        code = next(neighbour.data.with_name("releases").glob("*/server.js"))
        for file in (
            *files,
            code,
            home / "config.json",
            home / "api-token",
            f"/proc/{pid}/environ",
        ):
            self.assertEqual(site.tries("read", file), "EACCES", file)
        for file in (neighbour.data / "worm", code):
            self.assertEqual(site.tries("write", file), "EACCES", file)
        self.assertEqual(self.shell(site, f"kill -0 {pid}"), "status 1")
        self.assertEqual(site.tries("connect", neighbour.port), "ECONNREFUSED")

    def follow_manual(self, site: Site) -> None:
        (backup,) = self.service.json("backup", "list")["backups"]
        for line in re.findall(r"^sudo ood (.*)", MANUAL.read_text(), re.MULTILINE):
            words = line.replace("shop.example", site.name).replace("2026-12-24", backup["name"])
            asks = line.startswith(("restore", "rotate-secrets"))
            self.service.ood(*shlex.split(words), *(["--yes"] if asks else []))
