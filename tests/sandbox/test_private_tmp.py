"""A sandboxed app has its own /tmp, /var/tmp and /dev/shm."""

from __future__ import annotations

import socket
from pathlib import Path

from ood.model.security.sandbox import NO_MOUNTS, NO_PROPAGATION, SHARED_TEMPORARY
from tests.sandbox.support import PrivateTmpTestCase
from tests.support.ood import wait_until


class PrivateTests(PrivateTmpTestCase):
    def test_processes_of_an_app_share_directories_that_nobody_else_sees(self) -> None:
        before = self.on_host("cat", "/proc/self/mountinfo").splitlines()
        site, neighbour = self.deployed(), self.deployed(allowWrite="/tmp")
        after = self.on_host("cat", "/proc/self/mountinfo").splitlines()
        self.assertEqual({*after} - {*before}, set())  # those of other tests may have ended
        for shared in self.replaceable():
            file = Path(shared, site.name)
            self.assertEqual(site.runs_dropped(file), "EACCES")
            self.assertRegex(site.tries("read", "/proc/self/mounts"), rf" {shared} \S+ \S+noexec")
            self.assertIn("ran", self.service.ood("run", site.name, "--", "cat", str(file)))
            self.assertEqual(neighbour.tries("read", file), "ENOENT")
            self.assertFalse(file.exists())
        self.assertEqual(site.tries("list", f"{site.temporary}.host"), "EACCES")

        common = self.open_directory("common")
        self.assertEqual(neighbour.tries("write", common / "file"), "done")
        self.assertTrue((common / "file").exists())
        self.assertRegex(self.service.run("doctor").stdout, f"no private /tmp .*{neighbour.name}")

        alert = f"tried to run {site.temporary / site.name},"
        wait_until(lambda: alert in self.service.run("why", site.name).stdout, "it is reported")
        self.service.ood("delete", site.name, "--purge")
        self.assertFalse(site.temporary.parent.exists())

    def test_file_is_renamed_into_the_data_directory_without_a_copy(self) -> None:
        site = self.deployed()
        for source in (Path("/tmp/photo"), Path(site.tries("env", "TMPDIR"), "photo")):
            site.tries("write", source)
            inode = (site.temporary / "photo").stat().st_ino
            self.assertEqual(site.tries("rename", source, site.temporary / "photo"), "done")
            self.assertEqual(site.tries("rename", source, site.data / "photo"), "done")
            self.assertEqual((site.data / "photo").stat().st_ino, inode)

    def test_running_worker_sees_a_disk_that_is_mounted_later(self) -> None:
        site = self.deployed()
        disk = site.data / "disk"
        disk.mkdir()
        self.on_host("mount", "-t", "tmpfs", "tmpfs", str(disk))
        self.addCleanup(self.on_host, "umount", str(disk))
        site.tries("write", disk / "file")
        self.assertEqual(self.on_host("cat", str(disk / "file")), "written")
        self.assertEqual(site.tries("rename", disk / "file", "/tmp/file"), "EXDEV")

    def test_advice_lets_an_app_run_a_program_in_its_own_tmp(self) -> None:
        site = self.deployed()
        self.assertEqual(site.runs_dropped("/tmp/tool"), "EACCES")
        self.follow(site.advice("run"))
        self.assertEqual(site.tries("run", "/tmp/tool"), "ran")

    def test_granted_link_into_the_tmp_of_the_host_still_leads_there(self) -> None:
        link = self.service.home.with_name("catalog")
        link.symlink_to(self.open_directory("catalog"))
        (link / "list").write_text("entries")
        self.assertEqual(self.deployed(allowRead=link).tries("read", link / "list"), "entries")

    def listen(self, path: Path) -> None:
        path.unlink(missing_ok=True)
        server = socket.create_server(str(path), family=socket.AF_UNIX)
        self.addCleanup(server.close)
        path.chmod(0o777)

    def test_sockets_of_the_host_stay_reachable(self) -> None:
        usual, odd = self.service.directory / "db.sock", self.service.directory / "db"
        self.listen(usual)
        self.listen(odd)
        site = self.deployed()
        self.listen(usual)  # its server restarts
        self.assertEqual(site.tries("connect", usual), "done")
        self.assertEqual(site.tries("connect", odd), "ENOENT")
        self.follow(site.advice("read"))
        self.assertEqual(site.tries("connect", odd), "done")
        self.assertEqual(site.tries("write", odd.with_name("own")), "done")
        self.assertFalse(odd.with_name("own").exists())


class NoCapabilityTests(PrivateTmpTestCase):
    wrapper: tuple[str, ...] = ("setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin")
    fault = NO_MOUNTS

    def test_app_has_only_tmpdir_and_doctor_says_why(self) -> None:
        site = self.deployed()
        self.assertEqual(site.tries("write", site.temporary / "file"), "done")
        for shared in SHARED_TEMPORARY:
            self.assertEqual(site.tries("write", Path(shared, site.name)), "EACCES")
        self.assertIn(self.fault, self.service.run("doctor", "--json").stdout)


class NoPropagationTests(NoCapabilityTests):
    wrapper = ("unshare", "--mount")
    fault = NO_PROPAGATION
