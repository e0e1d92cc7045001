"""A backup repository, users and tokens that were set up on one member apply on all."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor

from tests.integration.cluster.test_placement import PlacementCase
from tests.support import sshd
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until

APP = "notes.example"


class SetupCase(PlacementCase):
    programs = ("etcd", "restic", "ssh")
    if sshd.is_missing():
        skip = "sshd or ssh is not installed (openssh-server)"

    def sftp_repository(self, *known_to: Machine) -> str:
        """Start an SFTP server, to which only some machines can log in."""
        nas = self.machines.client
        top, log = nas.directory, nas.directory / "sshd.log"
        for name in ("host", "user"):
            subprocess.run(
                ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", top / name], check=True
            )
        config = sshd.SERVER.format(port=22, directory=top).replace("127.0.0.1", nas.address)
        (top / "sshd_config").write_text(config)
        (top / "known").write_text(f"{nas.address} {(top / 'host.pub').read_text()}")
        nas.shell("mkdir", "/run/sshd")
        nas.shell(str(sshd.PROGRAM), "-E", str(log), "-f", str(top / "sshd_config"))
        wait_until(lambda: "listening" in log.read_text(), "sshd listens")
        for machine in known_to:
            machine.reach(self.machines.disks[machine.name].path / "etc/ssh/ssh_config").write_text(
                f"IdentityFile {top}/user\nUserKnownHostsFile {top}/known\n"
            )
        return f"sftp://root@{nas.address}/{top}/repository"

    def accepts(self, machine: Machine, token: str) -> bool:
        with machine.network(), Client(2016, "127.0.0.1:2016") as client:
            headers = {"Authorization": f"Bearer {token}"}
            return client.ask("/api/v1/session", headers=headers).status == 200


class SetupTests(SetupCase):
    def test_repository_and_tokens_outlive_members(self) -> None:
        one, two, three = self.machines.values()
        self.write(two.directory / "notes", "v1")
        two.ood("init", APP, str(two.directory / "notes"), "-s", "machines", "server2")
        two.ood("start", APP)
        self.visit_once(two, APP, "/a")
        kept, revoked = (
            two.json("token", "add", name, "--app", APP, "--read-only")["token"]
            for name in ("kept", "revoked")
        )
        three.ood("token", "revoke", "revoked")
        for machine in self.machines.values():
            self.assertTrue(self.accepts(machine, kept))
            self.assertFalse(self.accepts(machine, revoked))

        place = self.sftp_repository(one)
        self.assertIn("server2, server3", " ".join(one.ood("backup", "--to", place).split()))
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda machine: machine.ood("backup"), self.machines.values()))
        self.fail_for_good(two, three)
        self.partly(three, "cluster", "remove", "server2")
        self.machines.agree("server1", "server3")
        three.ood("restore", APP, "--yes")
        self.assertEqual(self.visit_once(three, APP), "v1 server3 /a")
        self.assertEqual(three.api("/backups")["place"], place)

        one.kill()
        wait_until(lambda: not three.api("/cluster")["majority"], "the quorum is lost")
        self.assertTrue(self.accepts(three, kept))
        self.assertIn("Not in effect on server1", self.partly(three, "token", "revoke", "kept"))
        self.assertFalse(self.accepts(three, kept))
        self.machines.power_on("server1")
        wait_until(lambda: not self.accepts(one, kept), "the revocation arrives")
