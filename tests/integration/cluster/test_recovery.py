"""Old members return after ``ood cluster recover``, with real etcd, Patroni and keepalived."""

from __future__ import annotations

import contextlib
import shlex
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from ood.databases.postgres.engine import PROGRAMS
from tests.integration.cluster.case import ClusterCase
from tests.support.databases import NO_POSTGRES
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.vrrp import ADDRESS, has_address

PATIENCE_SECONDS = 90
SERVER = """
const fs = require('fs'), { execFileSync } = require('child_process'), { env } = process
const sql = (text) => execFileSync('PSQL', [env.DATABASE_URL, '-XAtqc', text]).toString().trim()
fs.mkdirSync('uploads', { recursive: true })
require('http').createServer((request, response) => {
  const [, verb, name] = request.url.split('/')
  try {
    if (verb === 'order') sql(`CREATE TABLE ${name} ()`)
    if (verb === 'upload') fs.writeFileSync(`uploads/${name}`, name, { mode: 0o600 })
    if (verb === 'orders') return response.end(sql('SELECT relname FROM pg_stat_user_tables'))
    response.end(fs.readdirSync('uploads').map((n) => fs.readFileSync(`uploads/${n}`)).join())
  } catch (error) {
    response.writeHead(500).end(error.message)
  }
}).listen(env.PORT)
"""


class RecoveryCase(ClusterCase):
    skip = NO_POSTGRES or None
    programs = ("etcd", "keepalived")
    disks = True

    def setUp(self) -> None:
        super().setUp()
        self.one, self.two, self.three = self.machines.values()
        self.one.ood("cluster", "address", ADDRESS)

    def deploy(self, name: str, *options: str) -> None:
        source = self.one.directory / name
        source.mkdir()
        psql = str(max(PROGRAMS.glob("*/bin/psql")))
        (source / "server.js").write_text(SERVER.replace("PSQL", psql))
        domain = f"{name}.localhost"
        self.one.ood("init", name, str(source), "--domain", domain, "--instances", "1", *options)
        self.one.ood("start", name)

    def get(self, address: str, app: str, path: str = "/") -> str | None:
        with (
            self.machines.client.network(),
            contextlib.suppress(OSError),
            Client(80, f"{app}.localhost", address) as client,
        ):
            answer = client.ask(path)
            return answer.body.decode() if answer.status == 200 else None
        return None

    def until(self, condition: Callable[[], object], what: str) -> None:
        try:
            wait_until(condition, what, PATIENCE_SECONDS)
        except AssertionError as error:
            logs = (f"{on.name}:\n{on.log()[-3000:]}" for on in self.machines.values())
            raise AssertionError("\n".join((str(error), *logs))) from None

    def commands(self, machine: Machine, words: str) -> list[str]:
        listed = machine.api("/problems")["problems"]
        return [problem["command"] for problem in listed if words in problem["cause"]]

    def remedy(self, machine: Machine, words: str) -> list[str]:
        """Wait for a problem, and return the arguments of its command."""
        self.until(partial(self.commands, machine, words), f"{machine.name} says: {words}")
        return shlex.split(self.commands(machine, words)[0])[2:]

    def recover(self) -> str:
        def is_alone() -> bool:
            plan = self.two.api("/cluster/recovery")
            return bool(plan["machine"] and not plan["responding"])

        self.until(is_alone, "server2 has no quorum")
        done = self.two.run("cluster", "recover", "--yes", seconds=PATIENCE_SECONDS)
        self.assertEqual(done.returncode, 3, done.stdout + done.stderr)
        self.assertTrue(has_address(self.two, ADDRESS), done.stdout + done.stderr)
        return done.stdout

    def programs_on(self, machine: Machine) -> set[str]:
        lines = machine.shell("ps", "-e", "-o", "args")
        return {name for name in ("etcd", "keepalived", "patroni", "server.js") if name in lines}

    def assertPassive(self, machine: Machine) -> None:
        self.remedy(machine, f"{machine.name} is passive")
        self.until(lambda: not self.programs_on(machine), f"{machine.name} runs nothing")
        self.assertFalse(has_address(machine, ADDRESS))
        self.assertIsNone(self.get(machine.address, "shop"))

    def readmit(self, machine: Machine) -> None:
        command = self.remedy(self.two, f"{machine.name} is back")
        self.assertEqual(self.remedy(machine, "is passive"), command)
        done = self.two.run(*command, seconds=PATIENCE_SECONDS)
        self.assertEqual(done.returncode, 0, done.stderr + machine.log()[-3000:])


class StandbyTests(RecoveryCase):
    programs = (*RecoveryCase.programs, "patroni", "rsync")

    def test_old_majority_stays_passive_and_is_readmitted_with_its_data(self) -> None:
        one, two, three = self.one, self.two, self.three
        for app in ("shop", "crm"):
            self.deploy(app, "--database", "postgres")
            self.get(one.address, app, "/order/first")
        one.ood("standby", "add", "shop", "server2")
        self.machines.power_off("server2")
        self.get(one.address, "shop", "/upload/late")
        self.machines.power_off("server1")
        self.machines.power_off("server3")
        self.machines.power_on("server2")

        self.assertNotIn("ood restore", self.recover())
        self.assertIn("crm is down until server1 is back", self.recover())
        self.assertIn("readmit", self.remedy(two, "No server runs crm"))
        self.assertEqual(self.get(two.address, "shop", "/orders"), "first")
        self.assertEqual(self.get(two.address, "shop", "/upload/new"), "new")

        (patroni_log,) = one.home.glob("databases/postgres-standby-*/log")
        logged = patroni_log.read_text()
        visitors = [self.visit(one.address, f"{app}.localhost") for app in ("shop", "crm")]
        with ThreadPoolExecutor() as threads:
            for machine in (one, three):
                machine.boot()
                self.machines.plug(machine.name)
            list(threads.map(Machine.start, (one, three)))
        for machine, visitor in zip((one, three), visitors, strict=True):
            self.assertPassive(machine)
            visitor.leave()
            self.assertEqual(visitor.texts, [])
        self.assertEqual(patroni_log.read_text(), logged)

        self.readmit(one)
        for data in ("shop may lack files", "shop may lack data"):
            self.assertTrue(self.commands(two, data), f"not listed at once: {data}")
        self.readmit(three)
        self.until(lambda: self.get(ADDRESS, "crm", "/orders") == "first", "crm is back")
        self.assertIn("Added 1 file", three.ood(*self.remedy(three, "shop may lack files")))
        self.assertEqual(self.get(one.address, "shop"), "late,new")
        self.until(lambda: not self.commands(one, "may lack files"), "the problem ends")
        dump = one.directory / "dump"
        one.ood("database", "dump", "former.shop", str(dump))
        self.assertIn(b"first", dump.read_bytes())


class PartitionTests(RecoveryCase):
    def test_running_majority_stops_when_it_meets_the_recovered_server(self) -> None:
        one, two = self.one, self.two
        self.deploy("shop", "-s", "machines", "server1")
        self.deploy("blog", "-s", "machines", "server1,server2")
        self.assertEqual(self.get(two.address, "blog", "/upload/kept"), "kept")
        self.machines.part({"server2"}, {"server1", "server3"})
        self.recover()
        self.assertEqual(self.get(one.address, "shop", "/upload/apart"), "apart")
        self.assertEqual(self.get(one.address, "blog", "/upload/apart"), "apart")
        self.assertIn("server.js", self.programs_on(one))

        self.machines.part({"server2"}, {"server1"})  # server1 can learn it only from server3
        for machine in (one, self.three):
            self.assertPassive(machine)

        self.machines.part({"server1"}, {"server2", "server3"})
        self.machines.power_off("server1")
        shutil.rmtree(one.home / "cluster")  # as after an interrupted readmission
        self.machines.power_on("server1")
        self.assertPassive(one)
        for command in ("start shop", "update shop", "backup", "cluster recover --yes"):
            self.assertNotEqual(one.run(*command.split()).returncode, 0, command)
        for view in ("cluster", "status", "doctor"):
            self.assertIn("cluster readmit server1", one.run(view).stdout)

        self.machines.heal()
        self.readmit(one)
        self.until(lambda: self.get(two.address, "shop") == "apart", "the shop is back")
        self.assertIn("Added 1 file", one.ood(*self.remedy(one, "blog may lack files")))
        self.assertEqual(self.get(one.address, "blog"), "apart,kept")

        self.assertIn("may run them too", self.three.ood("cluster", "leave", "--force"))
        self.three.join(two, "--apps", "keep")
        self.until(lambda: not self.commands(two, "is back"), "the problems end")
