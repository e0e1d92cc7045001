"""A cluster that uses an externally managed etcd."""

from __future__ import annotations

from functools import partial

from ood.cluster.membership.identity import MemberIdentity
from tests.integration.cluster.case import MachinesCase
from tests.support.ood import wait_until


class OutsideEtcdTests(MachinesCase):
    """etcd runs on its own machine, with certificates from its own CA."""

    names = ("server1", "server2", "etcd1")

    def test_machines_join_and_leave_without_an_etcd_of_their_own(self) -> None:
        """Machines join and leave without running an etcd of their own."""
        one, two, etcd = self.machines.values()
        files = etcd.directory / "etcd"
        MemberIdentity.establish(files, etcd.name, etcd.address)
        mine = (str(files / "ca.pem"), str(files / "machine.pem"))
        url = "https://etcd1:2379"
        options = (
            f"--data-dir={files}/data",
            f"--listen-client-urls=https://{etcd.address}:2379",
            f"--advertise-client-urls={url}",
            f"--trusted-ca-file={mine[0]}",
            f"--cert-file={mine[1]}",
            f"--key-file={mine[1]}",
            "--client-cert-auth",
        )
        with (etcd.directory / "log").open("wb") as log:
            process = etcd.popen("etcd", *options, stdout=log, stderr=log)
        self.addCleanup(process.wait)  # etcd exits with its machine
        self.addCleanup(etcd.kill)
        one.start()
        two.start()

        create = ("cluster", "create", "--etcd", url)
        self.assertIn("can't be used", one.run(*create).stderr)  # etcd's CA is not trusted
        self.assertFalse((one.home / "cluster").exists())
        one.ood(*create, "--etcd-ca", mine[0], "--etcd-cert", mine[1])
        two.join(one)
        self.machines.agree("server1", "server2")
        two.ood("config", "--set", "accessLog", "combined")
        wait_until(lambda: "combined" in one.ood("config", "--get", "accessLog"), "both know")
        for machine in (one, two):
            self.assertNotIn("etcd", machine.shell("ps", "ax"))
        two.ood("cluster", "leave")
        wait_until(partial(one.sees, "server1"), "one is left")
