"""A command means the same on every machine: it acts where the site and its data are."""

from __future__ import annotations

import hashlib
import hmac
import json
import subprocess
from pathlib import Path

from tests.integration.cluster.case import ClusterCase
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until

SERVER = """
const fs = require('fs'), file = 'notes.txt'
require('http').createServer((request, response) => {
  if (request.url !== '/') fs.appendFileSync(file, request.url)
  const notes = fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : ''
  response.end(`VERSION ${require('os').hostname()} ${notes}`.trim())
}).listen(process.env.PORT)
"""
MIGRATION = """
const fs = require('fs'), file = 'notes.txt'
if (fs.existsSync(file)) fs.appendFileSync(file, '/VERSION')
"""


class PlacementCase(ClusterCase):
    disks = True

    def visit_once(self, machine: Machine, host: str, path: str = "/", **request: object) -> str:
        with self.machines.client.network(), Client(80, host, machine.address) as client:
            answer = client.ask(path, **request)
            return answer.body.decode() if answer.status < 300 else str(answer.status)

    def write(self, directory: Path, version: str, *, migrates: bool = False) -> None:
        directory.mkdir(exist_ok=True)
        (directory / "package.json").write_text('{"scripts": {"start": "node server.js"}}')
        (directory / "server.js").write_text(SERVER.replace("VERSION", version))
        if migrates:
            (directory / "migrate.js").write_text(MIGRATION.replace("VERSION", version))
            (directory / "Procfile").write_text("web: node server.js\nrelease: node migrate.js\n")

    def refused(self, machine: Machine, *arguments: str) -> str:
        """Run a command that has to fail; return its error."""
        done = machine.run(*arguments)
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        return " ".join(done.stderr.split())

    def partly(self, machine: Machine, *arguments: str) -> str:
        """Run a command that may miss a machine that is off; return its output."""
        done = machine.run(*arguments)
        self.assertIn(done.returncode, (0, 3), done.stdout + done.stderr)
        return " ".join((done.stdout + done.stderr).split())

    def fail_for_good(self, machine: Machine, other: Machine) -> None:
        machine.kill()
        wait_until(lambda: not other.sees(*self.names), f"{machine.name} is missed")


class PinnedSiteTests(PlacementCase):
    """``notes`` keeps its data in a file, and ``blog`` has none; both begin on server1."""

    def test_commands_act_on_the_machine_of_the_site(self) -> None:
        self.one, self.two, self.three = self.machines.values()
        self.site_is_created_on_its_machine()
        self.migration_and_copy_are_made_where_the_data_is()
        self.source_that_differs_between_machines_is_refused()
        self.site_that_is_added_again_returns_to_its_data()
        self.machines_cannot_leave_the_data_behind()
        self.purge_leaves_nothing_on_any_machine()
        self.push_to_any_machine_deploys()
        self.visitor_of_another_machine_wakes_the_site()
        self.site_without_data_outlives_its_machine()

    def site_is_created_on_its_machine(self) -> None:
        source = self.two.directory / "notes"
        self.write(source, "v1", migrates=True)
        init = ("init", "notes", str(source), "--domain", "notes.example", "-s", "machines")
        self.assertIn("no server sever1", self.refused(self.two, *init, "sever1"))
        self.two.ood(*init, "server1")
        self.two.ood("start", "notes")
        self.assertEqual(self.visit_once(self.three, "notes.example", "/a"), "v1 server1 /a")
        self.assertFalse((self.two.home / "apps/notes/data").exists())

    def migration_and_copy_are_made_where_the_data_is(self) -> None:
        one, two = self.one, self.two
        source = self.machines.disks["server2"].path / "source"
        self.write(one.reach(source), "stale", migrates=True)
        self.write(two.reach(source), "v2", migrates=True)
        two.ood("deploy", "notes", str(source))
        self.assertEqual(self.visit_once(two, "notes.example", "/b"), "v2 server1 /a/v2/b")
        self.assertEqual(list((one.home / "run/uploads").iterdir()), [])
        deployments = [
            (action["machine"], action["by"]["via"], action["outcome"])
            for action in self.history(self.three, "deploy_app")
        ]
        self.assertEqual(deployments, [("server2", "command", "done")])
        self.assertEqual(two.api("/apps/notes/builds"), one.api("/apps/notes/builds"))
        senders = {build["by"]["via"] for build in one.api("/apps/notes/builds")["builds"]}
        self.assertEqual(senders, {"command"})
        taken = self.three.json("snapshots", "take", "notes")["name"]
        self.three.ood("snapshots", "remove", "notes", taken, "--yes")
        self.three.ood("rollback", "notes", "--data", "--yes")
        self.assertEqual(self.visit_once(two, "notes.example"), "v1 server1 /a")
        self.assertIn("runs on server1", two.run("run", "notes", "--", "true").stderr)

    def source_that_differs_between_machines_is_refused(self) -> None:
        source = self.machines.disks["server2"].path / "source"
        self.write(self.one.reach(source), "v1")
        self.one.ood("config", "-a", "notes", "-s", "source", str(source))
        error = self.refused(self.two, "deploy", "notes")
        self.assertIn(f"on server1, where {source} differs from that on server2", error)

    def site_that_is_added_again_returns_to_its_data(self) -> None:
        self.two.ood("delete", "notes", "--yes")
        source = self.three.directory / "again"
        self.write(source, "v1", migrates=True)
        self.three.ood("init", "notes", str(source), "--domain", "notes.example")
        self.three.ood("start", "notes")
        for machine in self.machines.values():
            self.assertEqual(self.visit_once(machine, "notes.example"), "v1 server1 /a/v1")

    def machines_cannot_leave_the_data_behind(self) -> None:
        change = ("config", "-a", "notes", "-s", "machines")
        self.assertIn("no server sever2", self.refused(self.two, *change, "sever2"))
        for machines in ("server2", "server1,server2"):
            error = self.refused(self.three, *change, machines)
            self.assertIn("notes has data on server1 (notes.txt)", error)
        done = self.three.run(*change, "server2", "--overwrite")
        self.assertIn("the data stays there", " ".join((done.stdout + done.stderr).split()))
        wait_until(lambda: self.visit_once(self.two, "notes.example") == "v1 server2", "it moved")

    def purge_leaves_nothing_on_any_machine(self) -> None:
        self.assertTrue((self.one.home / "copies/notes").exists())
        self.three.ood("delete", "notes", "--purge")
        for machine in self.machines.values():
            self.assertEqual([*machine.home.rglob("notes*")], [], machine.name)

    def push_to_any_machine_deploys(self) -> None:
        repository = self.one.directory / "blog"
        self.commit(repository, "v1")
        self.one.ood(
            "init", "blog", str(repository), "--ref", "main", "--domain", "blog.example",
            "-s", "machines", "server1",
        )  # fmt: skip
        self.one.ood("start", "blog")
        hook = self.one.json("deploy", "blog", "--on-push")

        def shown() -> set[str]:
            hooks = (machine.api("/apps/blog/push-hook") for machine in self.machines.values())
            return {found["url"] + found["secret"] for found in hooks}

        wait_until(lambda: len(shown()) == 1, "all machines show one webhook")
        commit = self.commit(repository, "v2")
        self.assertIn("is being deployed", self.push(self.two, hook, commit))
        wait_until(lambda: self.visit_once(self.two, "blog.example") == "v2 server1", "it deploys")
        wait_until(lambda: not self.three.run("renew-secrets", "blog", "--yes").returncode, "renew")
        for machine in self.machines.values():
            wait_until(lambda on=machine: self.push(on, hook, commit) == "403", "it is refused")
        self.assertEqual(len(shown()), 1)

    def commit(self, repository: Path, version: str) -> str:
        self.write(repository, version)
        git = ("git", "-C", str(repository), "-c", "user.name=x", "-c", "user.email=x@example.com")
        for command in (
            ("-c", "init.defaultBranch=main", "init", "-q"),
            ("add", "."),
            ("commit", "-qm", version),
        ):
            subprocess.run((*git, *command), check=True)
        return subprocess.check_output((*git, "rev-parse", "HEAD"), text=True).strip()

    def push(self, machine: Machine, hook: dict[str, str], commit: str) -> str:
        body = json.dumps({"ref": "refs/heads/main", "after": commit}).encode()
        signature = hmac.new(hook["secret"].encode(), body, hashlib.sha256).hexdigest()
        path, headers = hook["url"].partition("example")[2], {"X-Gitea-Signature": signature}
        return self.visit_once(
            machine, "blog.example", path, method="POST", headers=headers, body=body
        )

    def visitor_of_another_machine_wakes_the_site(self) -> None:
        def is_asleep() -> bool:
            return not self.one.api("/apps/blog")["workers"]

        self.two.ood("config", "-a", "blog", "-s", "instances", "0-1", "-s", "idleTimeout", "1s")
        wait_until(is_asleep, "it sleeps")
        check = {"User-Agent": "UptimeRobot/2.0"}
        wait_until(
            lambda: "asleep" in self.visit_once(self.two, "blog.example", headers=check),
            "a monitor doesn't wake it",
        )
        self.assertEqual(self.visit_once(self.two, "blog.example"), "v2 server1")

    def site_without_data_outlives_its_machine(self) -> None:
        self.fail_for_good(self.one, self.two)
        for command in ("deploy", "rollback"):
            error = self.refused(self.two, command, "blog")
            self.assertRegex(error, "server1(, which)? can't be reached")
        output = self.partly(self.two, "config", "-a", "blog", "-s", "machines", "server3")
        self.assertIn("server1 doesn't respond", output)
        wait_until(lambda: self.visit_once(self.two, "blog.example") == "v2 server3", "it runs")


class RestoreTests(PlacementCase):
    """``wiki`` runs on all machines and ``notes`` on server3, which has the database of both."""

    programs = ("etcd", "restic", "redis-server", "redis-cli")

    def redis(self, machine: Machine, command: str, app: str = "wiki") -> str:
        script = (
            f'redis-cli --no-auth-warning -u "redis://default${{REDIS_URL#redis://}}" {command}'
        )
        return machine.ood("run", app, "--", "sh", "-c", script).strip()

    def test_restore_brings_back_all_of_a_site_or_says_what_is_missing(self) -> None:
        _, two, three = self.machines.values()
        source, place = three.directory / "source", str(three.directory / "backups")
        self.write(source, "v1")
        three.ood(
            "init", "notes", str(source), "--domain", "notes.example", "-s", "machines", "server3"
        )
        three.ood("start", "notes")
        self.visit_once(two, "notes.example", "/a")
        three.ood("init", "wiki", str(source), "--database", "redis", "--domain", "wiki.example")
        dump = str(self.machines.disks["server2"].path / "wiki.rdb")
        error = self.refused(two, "database", "dump", "wiki", dump)
        self.assertIn("repeat the command on server3", error)
        three.ood("config", "-a", "wiki", "--unset", "machines")
        self.redis(three, "set page saved")
        three.ood("backup", "--to", place)
        key = three.directory / "key"
        key.write_text(three.ood("backup", "key"))
        two.ood("backup", "--to", place, "--key-file", str(key))

        two.ood("database", "dump", "wiki", dump)
        self.redis(three, "set page newer")
        two.ood("database", "load", "wiki", dump, "--yes")
        self.assertEqual(self.redis(three, "getset page newer"), "saved")
        two.ood("restore", "wiki", "--yes")
        self.assertEqual(self.redis(three, "get page"), "saved")

        self.fail_for_good(three, two)
        self.assertIn("server3", self.refused(two, "restore", "notes", "--yes"))
        restore = "ood restore notes --machine server3"
        self.assertIn(restore, " ".join(two.ood("cluster", "remove", "server3").split()))
        self.machines.agree("server1", "server2")

        def is_problem() -> bool:
            return restore in (found["command"] for found in two.api("/problems")["problems"])

        wait_until(is_problem, "the site that runs nowhere is a problem")
        error = self.refused(two, "restore", "wiki", "--yes")
        self.assertIn("lacks its Redis database, which is only in the backups of server3", error)
        two.ood("start", "wiki")
        self.assertEqual(self.visit_once(two, "wiki.example", "/own"), "v1 server2 /own")
        error = self.refused(two, "restore", "wiki", "--machine", "server3", "--yes")
        self.assertIn("ood restore wiki --machine server3 --only database", error)
        two.ood("restore", "wiki", "--machine", "server3", "--only", "database", "--yes")
        self.assertEqual(self.visit_once(two, "wiki.example"), "v1 server2 /own")
        two.ood("restore", "notes", "--machine", "server3", "--yes")
        self.assertEqual(self.redis(two, "get page"), "saved")
        self.assertEqual(self.visit_once(two, "notes.example"), "v1 server2 /a")
        wait_until(lambda: not is_problem(), "the problem is over")
