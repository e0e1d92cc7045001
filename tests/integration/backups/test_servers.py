"""Backups on real REST and S3 servers, with the restic of both Debian releases."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import subprocess
import tempfile
from datetime import timedelta
from pathlib import Path

from twisted.trial.unittest import SkipTest

from ood.backups import process
from ood.backups.errors import BackupError, BackupSpaceError
from ood.common.clock import wall_time
from ood.model.data.erasure import Erasure
from tests.backups.quick import KEY, make_repository
from tests.backups.support import BackupCase
from tests.backups.test_erasure import SECRET, holds
from tests.support.backup_servers import PASSWORD, USER, start_rest_server, start_s3_server
from tests.support.ood import OOD
from tests.support.ports import free_port


class ServerTests(BackupCase):
    """ood's user has a temporary home, and a wrapper records restic's arguments."""

    restic = shutil.which("restic")

    async def setUp(self) -> None:
        if self.restic is None:
            raise SkipTest("this version of restic is not installed")
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o755)
        user = pwd.getpwuid(os.getuid())
        self.patch(pwd, "getpwuid", lambda _: pwd.struct_passwd((*user[:5], str(self.top), "")))
        self.patch(os, "environ", {**os.environ, "PATH": f"{self.top}:{os.environ['PATH']}"})
        self.patch(process, "ACTIVITY_SECONDS", 0.2)
        self.log_in(USER, PASSWORD)
        self.place = self.top / "web1"
        make_repository(self.place)
        self.here = self.machine()
        await self.here.backups._schedule.stop()  # advancing the date would start a nightly backup
        await self.here.change({"backupDaily": 1, "backupWeekly": 0, "backupMonthly": 0})
        await self.here.sites.add("shop", {"index.html": "good"})

    def log_in(self, user: str, password: str) -> None:
        """Set the credentials; without any, restic would ask a cloud's metadata service."""
        (self.top / ".netrc").write_text(f"machine 127.0.0.1 login {user} password {password}\n")
        (self.top / "restic").write_text(
            f'#!/bin/sh\n[ -w {self.top} ] && echo "$@" >>{self.top}/commands\n'
            f"AWS_ACCESS_KEY_ID={user} AWS_SECRET_ACCESS_KEY='{password}' "
            f'exec {self.restic} "$@"\n'
        )
        (self.top / "restic").chmod(0o755)

    async def assert_refused(self, repository: str, advice: str) -> None:
        with self.assertRaises(BackupError) as caught:
            await self.here.backups.use(repository, KEY)
        self.assertIn(advice, caught.exception.hint, str(caught.exception))
        self.assertNotIn(PASSWORD[:4], str(caught.exception))

    async def assert_restores(self, **order: str) -> None:
        await self.here.sites.add("shop", {"index.html": "defaced"})
        await self.here.restore("shop", **order)
        self.assertEqual(self.here.sites.read("shop"), {"index.html": "good"})

    def snapshots(self) -> set[Path]:
        return {*self.place.glob("snapshots/*")}

    def prune(self, *options: str) -> subprocess.CompletedProcess[str]:
        policy = ("--daily=1", "--weekly=0", "--monthly=0", *options)
        command = [*OOD, "--json", "backup", "prune", self.place, "--key-file=-", *policy]
        return subprocess.run(
            command, input=KEY, env=os.environ, text=True, capture_output=True, check=False
        )

    async def test_s3_bucket_is_created_and_wrong_keys_are_explained(self) -> None:
        bucket = f"{start_s3_server(self, self.top)}/new-bucket"
        await self.here.backups.use(bucket, KEY)
        await self.here.make()
        await self.assert_restores()
        self.log_in("unknown", PASSWORD)
        await self.assert_refused(bucket, "access key")
        self.log_in(USER, "wrong")
        await self.assert_refused(bucket, "secret key")

    async def test_rest_repository_is_created_and_errors_are_explained(self) -> None:
        repository = f"{start_rest_server(self, self.top, '--append-only')}/new"
        await self.here.backups.use(repository, KEY)
        self.assertTrue((self.top / "new/config").exists())
        await self.assert_refused(repository.replace("http:", "https:"), "TLS")
        await self.assert_refused(f"rest:http://127.0.0.1:{free_port()}/new", "is running")
        for password in (f"{PASSWORD}-wrong", f"two {PASSWORD}"):
            self.log_in(USER, password)
            await self.assert_refused(repository, ".netrc")

    async def test_full_rest_server_is_reported_at_once(self) -> None:
        server = start_rest_server(self, self.top, "--append-only", "--max-size=1")
        await self.here.backups.use(f"{server}/web1", KEY)
        with self.assertRaises(BackupSpaceError):
            await self.here.make()

    async def test_rest_server_that_allows_deletions_is_pruned_as_usual(self) -> None:
        await self.here.backups.use(f"{start_rest_server(self, self.top)}/web1", KEY)
        await self.here.make()
        await self.here.make(days=2)
        self.assertEqual(len(self.snapshots()), 2)
        self.assertFalse(self.here.backups.status().append_only)

    async def test_append_only_repository_is_pruned_only_on_its_server(self) -> None:
        here, backups = self.here, []
        await here.backups.use(f"{start_rest_server(self, self.top, '--append-only')}/web1", KEY)
        here.now = wall_time() - timedelta(days=40)
        for is_backdated in (False, False, True):
            before = self.snapshots()
            await here.make(days=2)
            backups.append(self.snapshots() - before)
            for file in () if is_backdated else backups[-1]:
                os.utime(file, (here.now.timestamp(),) * 2)
        status, commands = here.backups.status(), (self.top / "commands").read_text()
        self.assertEqual((status.state, status.append_only), ("good", True))
        self.assertNotRegex(commands, f"(?m)^forget|^prune|^tag|{PASSWORD[:4]}")
        if os.geteuid() == 0:
            subprocess.run(["chown", "-R", "nobody", self.place], check=True)
        planned, done = self.prune("--dry-run"), self.prune()
        self.assertEqual((done.returncode, done.stdout), (3, planned.stdout), done)
        self.assertEqual({*json.loads(done.stdout)["misdated"]}, {file.name for file in backups[2]})
        self.assertEqual(self.snapshots(), backups[1] | backups[2])
        self.assertEqual(len({file.stat().st_uid for file in self.place.rglob("*")}), 1)
        await self.assert_restores(at=(await here.backups.saved("", ""))[-1].name)

    async def erase_an_app(self, *options: str) -> Erasure:
        await self.here.backups.use(f"{start_rest_server(self, self.top, *options)}/web1", KEY)
        await self.here.sites.add("gone", {"index.html": SECRET})
        await self.here.make()
        await self.here.forget("gone")
        return await self.here.backups.erase(["gone"], lambda _: None)

    async def test_backups_are_erased_from_a_rest_server(self) -> None:
        self.assertEqual((await self.erase_an_app()).remnants, ())
        self.assertFalse(holds(self.place, SECRET))
        await self.assert_restores()

    async def test_append_only_server_is_told_how_to_erase_backups(self) -> None:
        [remnant] = (await self.erase_an_app("--append-only")).remnants
        self.assertIn("is append-only, and keeps 1 backup of gone", remnant.text)
        command = remnant.remedies[0].command.removeprefix("sudo -u OWNER ")
        words = command.replace("DIRECTORY", str(self.place)).split()
        environment = {**os.environ, "RESTIC_PASSWORD": KEY}
        subprocess.run([*words, "--no-cache", "-q"], env=environment, check=True)
        self.assertFalse(holds(self.place, SECRET))
        self.assertEqual((await self.here.backups.erase(["gone"], lambda _: None)).remnants, ())
        await self.assert_restores()

    async def test_truncated_pack_is_called_damage_and_stops_pruning(self) -> None:
        await self.here.backups.use(str(self.place), KEY)
        await self.here.sites.add("shop", {"large": os.urandom(50_000).hex()})
        await self.here.make()
        pack = max(self.place.glob("data/*/*"), key=lambda file: file.stat().st_size)
        pack.chmod(0o600)
        os.truncate(pack, 100)
        with self.assertRaisesRegex(BackupError, "is damaged"):
            await self.here.restore("shop")
        done = self.prune()
        self.assertIn("is damaged", done.stdout + done.stderr)


class NewerResticTests(ServerTests):
    restic = os.environ.get("OOD_TEST_NEWER_RESTIC")
