"""A clone that has production's real credentials can't use them, in any stage."""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote

from ood.common.paths import DATABASES_FILE
from ood.model.logins import Login
from tests.integration.promises.sites import PSQL
from tests.sandbox.support import PrivateTmpTestCase, Site
from tests.support.databases import NO_MARIADB, NO_MONGODB, NO_POSTGRES, NO_REDIS
from tests.support.ood import wait_until
from tests.support.ports import free_port
from tests.support.registry import Registry

PROBE = """
const fs = require('fs');
const run = require('util').promisify(require('child_process').execFile);
const clients = JSON.parse(Buffer.from(fs.readFileSync('clients', 'utf8'), 'hex'));
const limit = { timeout: 6000, killSignal: 'SIGKILL' }; // mongodump retries forever
const attempts = Object.entries(clients).map(([name, [program, ...words]]) =>
  run(program, words, limit).then(() => [name], () => []));
Promise.all(attempts).then((names) => fs.writeFileSync(process.argv[2], names.flat().join()));
"""
POOLER = """
const [path, outer, inner] = process.argv.slice(1);
const relay = () => net.createServer((client) =>
  stream.pipeline(client, net.connect(+inner, '127.0.0.1'), client, () => {}));
relay().listen(+outer, '::1', () => relay().listen({ path, writableAll: true }));
"""
"""Offers a database at a socket and an IPv6 port that ood doesn't know, as PgBouncer would."""
STAGES = ("node_modules/native/dependency", "install", "build", "release", "worker", "job", "run")


def client(login: Login, host: str, port: int) -> list[str]:
    """Return a command that logs in and reads. ``host`` may be the path of a socket."""
    user, password, database, is_socket = login.user, login.password, login.database, "/" in host
    if login.engine == "postgres":
        place = f"host={Path(host).parent if is_socket else host} port={port}"
        return [str(PSQL), f"{place} user={user} password={password} dbname={database}", "-cSELECT"]
    if login.engine == "mariadb":
        server = [f"-S{host}"] if is_socket else [f"-h{host}", f"-P{port}"]
        return ["mariadb", *server, f"-u{user}", f"-p{password}", database, "-eSELECT 1"]
    if login.engine == "redis":
        server = ["-s", host] if is_socket else ["-h", host, "-p", str(port)]
        return ["redis-cli", "-e", *server, "--user", user or "default", "-a", password, "DBSIZE"]
    place = quote(host, safe="") if is_socket else f"{f'[{host}]' if ':' in host else host}:{port}"
    options = f"directConnection=true&{login.options}"
    return [
        "mongodump",
        f"--uri=mongodb://{user}:{password}@{place}/{database}?{options}",
        "--archive=/dev/null",
    ]


class IsolationTests(PrivateTmpTestCase):
    abi = 2

    def setUp(self) -> None:
        super().setUp()
        self.sockets = Path(tempfile.mkdtemp(prefix="ood-", dir="/run"))
        self.addCleanup(shutil.rmtree, self.sockets)
        self.sockets.chmod(0o755)

    def serve(self, socket: Path, *command: object) -> None:
        server = subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_until(socket.exists, "the server listens")

    def clients(self, site: Site, engine: str) -> dict[str, list[str]]:
        self.service.ood("database", "add", site.name, engine)
        login, port = self.login(site, engine), free_port()
        socket = self.sockets / (f".s.PGSQL.{port}" if engine == "postgres" else f"{engine}.sock")
        self.serve(socket, "node", "-e", POOLER, socket, port, login.port)
        return {
            "tcp": client(login, login.host, login.port),
            "ipv6": client(login, "::1", port),
            "socket": client(login, str(socket), port),
        }

    def add_probes(self, site: Site, clients: Mapping[str, list[str]]) -> None:
        registry = Registry()
        self.addCleanup(registry.close)
        files = {"probe.js": PROBE, "clients": json.dumps(clients).encode().hex()}
        scripts = {"install": "node probe.js dependency"}
        registry.publish({"name": "native", "version": "1.0.0", "scripts": scripts}, files)
        scripts = {"postinstall": "node probe.js install", "build": "node probe.js build"}
        manifest = {"main": "server.js", "dependencies": {"native": "1"}, "scripts": scripts}
        files |= {"package.json": json.dumps(manifest), ".npmrc": f"registry={registry.url}\n"}
        for name, text in files.items():
            (site.source / name).write_text(text)

    def reached(self, site: Site, source: Path) -> dict[str, str]:
        """Deploy the probes; return the clients that succeeded in each stage."""
        ood = self.service.ood
        site.set("releaseCommand", "node probe.js release")
        site.set("runTasks", "true")
        ood("deploy", site.name, str(source))
        ood("cron", "add", site.name, "@yearly", "--name", "job", "--", "node", "probe.js", "job")
        ood("cron", "run", site.name, "job")
        ood("run", site.name, "--", "node", "probe.js", "run")
        site.tries("run", "node", "probe.js", "worker")
        wait_until(lambda: site.tries("read", "job") != "ENOENT", "the job has run")
        return {stage: site.tries("read", stage) for stage in STAGES}

    def check(self, engine: str, lacking: str) -> None:
        if lacking:
            self.skipTest(f"this needs {lacking}")
        site = self.deployed()
        clients = self.clients(site, engine)
        clone = self.cloned(site)
        self.add_probes(site, clients)
        self.assertEqual(self.reached(site, site.source), dict.fromkeys(STAGES, "tcp,ipv6,socket"))
        self.assertEqual(self.reached(clone, site.source), dict.fromkeys(STAGES, ""))
        self.assertEqual(json.loads(bytes.fromhex(clone.tries("read", "clients"))), clients)
        own = self.login(clone, engine)
        self.service.ood("run", clone.name, "--", *client(own, own.host, own.port))

        self.service.ood("config", "-a", clone.name, "--unset", "allowOutgoing")
        clone.tries("run", "node", "probe.js", "opened")
        self.assertEqual(clone.tries("read", "opened"), "ipv6")

    def login(self, site: Site, engine: str) -> Login:
        stored = json.loads((self.service.home / DATABASES_FILE).read_text())
        return Login(**stored["apps"][site.name][engine])

    def test_postgres_is_refused_in_every_stage(self) -> None:
        self.check("postgres", NO_POSTGRES)

    def test_mariadb_is_refused_in_every_stage(self) -> None:
        self.check("mariadb", NO_MARIADB)

    def test_redis_is_refused_in_every_stage(self) -> None:
        self.check("redis", NO_REDIS)

    def test_mongodb_is_refused_in_every_stage(self) -> None:
        self.check("mongodb", NO_MONGODB)

    def test_clone_adds_nothing_to_a_queue_that_ood_does_not_know(self) -> None:
        if NO_REDIS:
            self.skipTest(f"this needs {NO_REDIS}")
        socket = self.sockets / "redis.sock"
        options = ("--port", 0, "--save", "", "--unixsocket", socket, "--unixsocketperm", 777)
        self.serve(socket, "redis-server", *options)
        site = self.deployed(QUEUE=socket)
        clone, push = self.cloned(site), "redis-cli -s $QUEUE RPUSH mail order"
        self.assertEqual(clone.tries("env", "QUEUE"), str(socket))
        lengths = [app.tries("run", "sh", "-c", push) for app in (site, clone, site)]
        self.assertEqual(lengths, ["1", "status 1", "2"])
