"""The etcd process that ood manages: it runs as long as the service and survives upgrades."""

import os
import pwd
import signal
import subprocess
import sys
from pathlib import Path

import psutil
from twisted.trial.unittest import TestCase

from ood.cluster.etcd.files import LOG, LOG_BYTES_MAX
from ood.cluster.etcd.process import EtcdOptions, NoEtcdError, find_etcd
from ood.common.system import ETCD_USER
from tests.support.etcd import MISSING, Etcds, patiently, run, until
from tests.support.ports import free_ports


class EtcdProcessTests(TestCase):
    skip = MISSING or None
    timeout = 240

    async def setUp(self):
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), "one")
        self.addCleanup(lambda: run(self.etcds.close()))
        self.etcd = self.etcds.members["one"]
        self.client = self.etcds.client()
        self.directory = self.etcd.directory / "etcd"

    def pid(self):
        return self.etcd.pid

    async def value(self):
        return await patiently(lambda: self.client.range(b"key"))

    async def test_killed_etcd_is_restarted_with_its_data(self):
        await self.client.txn([], [{"request_put": {"key": b"key", "value": b"1"}}])
        first = self.pid()
        os.kill(first, signal.SIGKILL)
        await until(lambda: self.pid() != first)
        self.assertEqual((await self.value()).kvs[0].value, b"1")
        self.assertFalse(psutil.pid_exists(first))

    async def test_new_service_adopts_the_running_etcd(self):
        """After an upgrade, the new service adopts the running etcd."""
        pid, before = self.pid(), self.etcd.process
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await self.value()
        self.assertEqual(self.pid(), pid)
        await self.etcd.process.stopService()
        self.assertFalse(psutil.pid_exists(pid))
        await before.stopService()

    async def test_number_of_another(self):
        """An unrelated process that reuses the recorded PID is left alone."""
        await self.etcd.process.stopService()
        other = psutil.Process()
        (self.directory / "pid").write_text(f"{other.pid} 1\n")
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await self.value()
        self.assertNotEqual(self.pid(), other.pid)

    async def test_exited_etcd_is_restarted_even_if_still_a_zombie(self):
        await self.etcd.process.stopService()
        # Not subprocess.Popen, which reaps its process when it is garbage-collected.
        idle = "import os; print(os.posix_spawnp('true', ['true'], {}), flush=True); input()"
        parent = subprocess.Popen(
            [sys.executable, "-c", idle], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.addCleanup(parent.communicate, "\n")
        ended = int(parent.stdout.readline())
        stat = Path(f"/proc/{ended}/stat")
        await until(lambda: ") Z " in stat.read_text())
        (self.directory / "pid").write_text(f"{ended} {stat.read_text().split()[21]}\n")
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await self.value()
        self.assertNotEqual(self.pid(), ended)

    async def test_etcd_that_listens_on_outdated_ports_is_replaced(self):
        pid, before = self.pid(), self.etcd.process
        self.etcd.options = EtcdOptions("one", "127.0.0.1", *free_ports(2))
        _ = before.running = 0  # as after an upgrade
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await until(lambda: self.pid() != pid)

    async def test_stopping_the_service_stops_etcd(self):
        pid = self.pid()
        await self.etcd.process.stopService()
        self.assertFalse(psutil.pid_exists(pid))

    async def test_machine_that_lost_its_data_does_not_start_a_new_cluster(self):
        await self.etcd.process.stopService()
        (self.directory / "data" / "member").rename(self.directory / "data" / "lost")
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await until(lambda: self.etcd.process.problem)
        self.assertIn("has lost its data", self.etcd.process.problem)

    async def test_problem_includes_the_error_message_of_etcd(self):
        await self.etcd.process.stopService()
        (log,) = (self.directory / "data/member/wal").glob("*.wal")
        log.write_bytes(b"x" * 4096)
        self.etcd.process = self.etcd.new_process()
        self.etcd.process.startService()
        await until(lambda: "exited" in self.etcd.process.problem)
        self.assertRegex(self.etcd.process.problem, r"it exited \(.*wal.*\); see ")

    async def test_etcd_has_its_own_user_and_cannot_read_other_files(self):
        """Under root, etcd has its own user and group, and can't read the cluster's other files."""
        process = psutil.Process(self.pid())
        if os.geteuid() != 0:
            self.assertEqual(process.uids().real, os.geteuid())
            return
        self.assertEqual(process.username(), ETCD_USER)
        self.assertEqual(set(process.gids()), {pwd.getpwnam(ETCD_USER).pw_gid} - {0})
        for path in (self.etcd.directory, self.etcd.directory / "ca.key"):
            self.assertEqual((path.stat().st_uid, path.stat().st_mode & 0o077), (0, 0))
        for path in self.directory.iterdir():
            self.assertFalse(path.stat().st_mode & 0o007, path)
        self.assertNotIn("PRIVATE", " ".join(process.cmdline()))
        self.assertLessEqual({*process.environ()}, {"PATH", "ETCD_UNSUPPORTED_ARCH"})

    async def test_log_and_certificates(self):
        """The log is truncated while etcd runs, and a new revocation list is passed on."""
        log_file = self.directory / LOG
        with log_file.open("ab") as log:
            log.write(b"x" * LOG_BYTES_MAX + b"x")
        self.etcd.identity.revoke([1, 2])
        self.etcd.process.maintain()
        self.assertNotRegex(log_file.read_bytes(), rb"xxx|\x00")  # etcd may have added a warning
        revoked = (self.etcd.directory / "revoked.crl").read_bytes()
        self.assertEqual((self.directory / "revoked.crl").read_bytes(), revoked)
        await self.value()


class NoEtcd(TestCase):
    def test_error_for_a_missing_etcd_says_how_to_install_it(self):
        self.patch(os, "environ", {"PATH": "/nowhere"})
        error = self.assertRaises(NoEtcdError, find_etcd)
        self.assertIn("apt install etcd-server", error.hint)
