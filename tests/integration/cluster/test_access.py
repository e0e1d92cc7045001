"""A token of one machine deploys an app on another, and sees no other app of the cluster."""

from __future__ import annotations

from subprocess import CompletedProcess

from ood.common import landlock
from tests.api.test_ssh_keys import KEY
from tests.integration.cluster.test_placement import PlacementCase
from tests.support import sshd
from tests.support.ci import CURL, DOMAIN, publish, run_job
from tests.support.ood import OOD, wait_until

NAME, OTHER = "shop.example", "hidden.example"
READ = 'curl -sS "$OOD_API_URL/api/v1/$TARGET" -H "Authorization: Bearer $OOD_API_TOKEN"'


class AccessTests(PlacementCase):
    if not landlock.version():
        skip = "developers need a sandbox, and so Landlock"

    def as_developer(self, *arguments: str) -> CompletedProcess[str]:
        own = self.laptop.environment
        self.laptop.environment = {**own, **self.env}
        try:
            return self.laptop.run(*arguments)
        finally:
            self.laptop.environment = own

    def test_commands_and_files_reach_the_apps_member_and_keys_are_shared(self) -> None:
        one, two, self.laptop = self.machines.values()
        self.write(one.directory / "shop", "v1")
        one.ood("init", NAME, str(one.directory / "shop"), "-s", "machines", "server1")
        token = one.json("token", "add", "dev", "--app", NAME, "--shell")["token"]
        wait_until(lambda: "files and commands" in two.ood("token"), "the token is shared")
        remote = ("env", f"OOD_API_URL=http://127.0.0.1:{two.api_port}", f"OOD_API_TOKEN={token}")
        script = 'seq 300000 | "$@" sh -c "tee ~/numbers" | tail -1'
        self.assertEqual(
            two.shell("sh", "-c", script, "sh", *remote, *OOD, "run", NAME, "--"), "300000\n"
        )
        self.assertEqual(one.ood("run", NAME, "--", "sh", "-c", "wc -l <~/numbers"), "300000\n")
        listed = two.api(f"/apps/{NAME}/files?path=~&search=numbers")["files"]
        self.assertEqual([entry["name"] for entry in listed], ["numbers"])
        if sshd.is_missing():
            return
        key = one.directory / "ann.pub"
        key.write_text(KEY)
        one.shell("mkdir", "-p", "/run/sshd")  # as while sshd runs
        one.run("ssh-key", "add", "ann", str(key), "--app", NAME)  # status 3 without a running sshd
        installed = two.reach(two.home / "ssh/.ssh/authorized_keys")
        wait_until(lambda: installed.exists() and KEY in installed.read_text(), "server2 has it")
        two.ood("ssh-key", "remove", "ann")
        wait_until(lambda: not one.json("ssh-key")["keys"], "server1 has removed it too")

    def test_limits_hold_for_requests_that_are_passed_on(self) -> None:
        one, two, self.laptop = self.machines.values()
        source = one.directory / "shop"
        self.write(source, "v1")
        one.ood("init", NAME, str(source), "-s", "machines", "server1")
        one.ood("start", NAME)
        one.ood("init", OTHER, "--upstream", "http://127.0.0.1:9")
        token = two.json("token", "add", "ci", "--app", NAME)["token"]
        self.env = {**publish(two, two.address), "OOD_API_TOKEN": token}
        disk = self.machines.disks[self.laptop.name].path
        with self.laptop.reach(disk / "etc/hosts").open("a") as hosts:
            hosts.write(f"\n{two.address} {DOMAIN}\n")

        self.write(self.laptop.directory / "work", "v2")
        done = self.as_developer("deploy", NAME, str(self.laptop.directory / "work"))
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(self.visit_once(two, NAME), "v2 server1")
        refused = self.as_developer("config", "-a", NAME, "-s", "user", "root")
        self.assertIn("may not choose user", refused.stderr)
        self.assertIn("online", self.as_developer("status").stdout)
        self.as_developer("config", "-a", NAME, "-s", "buildCommand", "echo no cheese; exit 1")
        with self.machines.client.network():
            status, log = run_job(CURL, self.env)
            self.assertEqual((status, "Failed: server1" in log), (56, True), log)
            for target in ("apps", "actions", "events?seconds=0&last=99", f"apps/{NAME}/releases"):
                _, text = run_job(READ, {**self.env, "TARGET": target})
                self.assertNotRegex(text, f'{OTHER}|"error"|^curl:')
        del self.env["SSL_CERT_FILE"]
        self.assertIn("certificate verify failed", self.as_developer("status").stderr)
