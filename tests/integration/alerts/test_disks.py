"""Disks that are full, or soon will be."""

from __future__ import annotations

import contextlib
import os
import subprocess
from itertools import count
from pathlib import Path

from tests.integration.alerts.watched import OVER, SITE, WatchedTests, fill
from tests.support.http import get
from tests.support.ood import wait_until

HOST = f"filling-{os.getpid()}.test"


class DiskTests(WatchedTests):
    def test_ood_frees_only_what_is_its_own_and_tells_of_its_full_disk(self) -> None:
        disk = self.mount(self.service.directory / "disk", "size=16m")
        home = self.service.home = disk / "home"
        self.service.environment["OOD_HOME"] = str(home)
        self.start()
        (site := self.service.directory / "site").mkdir()
        (site / "server.js").write_text(SITE)
        self.service.ood("init", HOST, str(site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        for command in ("deploy", "deploy", "deploy", "rollback", "deploy"):
            self.service.ood(command, HOST)
        self.service.ood("start", HOST)
        app, (cache,) = home / "apps" / HOST, (home / "apps" / HOST).glob("cache-*")
        own = [cache / "npm/x", app / "reuse/x", home / "logs" / HOST / "20260101T000000.0Z.log.gz"]
        kept = [app / "data/upload", app / "data/.set-aside/1/x", cache / "puppeteer/chrome"]
        for path in (*own, *kept):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text("content")
        kept += (home / "copies").rglob("site.json")
        releases = sorted(app.glob("releases/*.json"))

        filler = disk / "filler"
        self.told(f"The disk {disk}", "full", f"{HOST} needs it", meanwhile=lambda: fill(filler))
        wait_until(lambda: "rotated logs" in self.problems()[0]["cause"], "it says what it freed")
        wait_until(lambda: f"grown: {filler}" in self.problems()[0]["cause"], "it names the file")
        self.assertIn(f"2 old releases of {HOST}", self.problems()[0]["cause"])
        self.assertEqual([path for path in (*own, *kept) if path.exists()], kept)
        self.assertEqual(sorted(app.glob("releases/*.json")), releases[2:])

        filler.unlink()
        self.told(OVER, f"The disk {disk}")
        self.service.ood("rollback", HOST)
        self.assertEqual(get(self.service.http_port, HOST).status, 200)

    def test_freeing_keeps_the_release_to_which_a_part_returns_with_its_site(self) -> None:
        disk = self.mount(self.service.directory / "disk", "size=16m")
        home = self.service.home = disk / "home"
        self.service.environment["OOD_HOME"] = str(home)
        self.start()
        (site := self.service.directory / "site").mkdir()
        (site / "index.html").write_text("first")
        part = f"api.{HOST}"
        for name in (part, HOST):
            self.service.ood("init", name, str(site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("config", "-a", part, "-s", "partOf", HOST)
        for name, text in ((HOST, "second"), (HOST, "third"), (part, "fourth")):
            (site / "index.html").write_text(text)
            self.service.ood("deploy", name)
        self.service.ood("start", HOST)

        def has_freed() -> bool:
            fill(disk / "filler")
            return "ood has removed" in self.service.log() and len(releases()) < 4

        def releases() -> list[Path]:
            return list((home / "apps" / part).glob("releases/*.json"))

        wait_until(has_freed, "it has removed a release")
        (disk / "filler").unlink()
        self.service.ood("rollback", HOST)
        self.assertEqual(get(self.service.http_port, part).body, b"second")

    def test_disk_below_the_directory_of_a_site_that_has_no_inodes_left_is_told(self) -> None:
        self.start()
        self.service.add_script("shop", SITE)
        disk = self.mount(self.service.directory / "shop/my uploads", "size=1m,nr_inodes=50")
        with contextlib.suppress(OSError):
            for number in count():
                (disk / str(number)).touch()
        mail = self.told(f"The disk {disk}", "is out of inodes", "shop needs it")
        self.assertIn(str(disk), self.follow(mail))
        for path in disk.iterdir():
            path.unlink()
        self.told(OVER, "out of inodes")

    def test_disk_that_turns_read_only_is_told(self) -> None:
        self.start()
        self.service.add_script("shop", SITE)
        disk = self.mount(self.service.directory / "shop/uploads", "size=1m")
        # As after an error: the file system is read-only, and its mount doesn't say so.
        (other := self.service.directory / "other").mkdir()
        subprocess.run(["mount", "--bind", disk, other], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", other], check=True)
        subprocess.run(["mount", "-o", "remount,ro", other], check=True)
        self.told(f"The disk {disk}", "has become read-only", "shop needs it")
        subprocess.run(["mount", "-o", "remount,rw", other], check=True)
        self.told(OVER, "read-only")

    def test_full_disk_of_the_backups_is_told(self) -> None:
        disk = self.mount(self.service.directory / "backups", "size=1m")
        self.start()
        self.service.ood("config", "-s", "backupTo", str(disk / "ood"))
        fill(disk / "filler")
        self.told(f"The disk {disk}, used by backups, is full")
        token = (self.service.home / "api-token").read_text().strip()
        answer = get(
            self.service.api_port,
            "127.0.0.1",
            "/api/v1/machine",
            address="127.0.0.1",
            Authorization=f"Bearer {token}",
        )
        (figures,) = [found for found in answer.json()["disks"] if found["path"] == str(disk)]
        self.assertEqual((figures["totalBytes"], figures["freeBytes"]), (1 << 20, 0))
