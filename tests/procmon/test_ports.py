"""Real apps with hard-coded ports: which server gets the visitors, and who reaches the others."""

import socket

from msgspec.structs import replace

from ood.errors import WorkerError
from ood.model.apps.site_port import ObservedPorts
from ood.model.document import Document, Settings
from ood.procmon.rolling import restart
from tests.integration.processes.workers import run
from tests.procmon.support import Client, MonitorTestCase, get, in_thread, until
from tests.support.ports import free_ports

HELPERS = """
const { env } = process;
const serve = (text, ...where) => require('http').createServer(async (request, response) =>
  response.end(typeof text === 'string' ? text : await text(request.url))).listen(...where);
const fetched = (port) => fetch(`http://localhost:${port}/api`).then((r) => r.text(), String);
const curled = (port) => new Promise((done) => require('child_process').execFile(
  'curl', ['-sS', `127.0.0.1:${port}/api`], (_, out, err) => done(out + err)));
const whenTold = (then) => {
  const timer = setInterval(() => require('fs').existsSync('go') && then(clearInterval(timer)), 20);
};
"""
NEVER = 600_000
"""A listenTimeout that outlasts the test, so that it fails if ood waits for it."""


class PortTests(MonitorTestCase):
    def setUp(self):
        super().setUp()
        self.a, self.b = free_ports(2)
        self.app = replace(self.app, listen_timeout=NEVER, verify=False, min_uptime=1)
        self.saved = []
        self.context.found_ports = lambda _name, ports: self.saved.append(ports)
        self.patch(self.context, "inherited", {**self.context.inherited, "no_proxy": "*"})
        self.patch(restart, "FIRST_PROBATION_SECONDS", 0)

    def program(self, code):
        self.write("server.js", f"const A = {self.a}, B = {self.b};{HELPERS}{code}")

    async def visit(self, path="/"):
        return await in_thread(get, self.edge.port, path)

    @run
    async def test_visitors_wait_for_port_although_another_server_listens_first(self):
        self.program("serve('metrics', A); whenTold(() => serve('site', env.PORT));")
        self.converge()
        await until(self.node_app.workers[0].joined)
        self.assertEqual(await in_thread(get, self.a), "metrics")
        self.assertEqual(self.pids(), [])
        visitor = in_thread(get, self.edge.port)
        self.write("go", "")
        self.assertEqual(await visitor, "site")
        self.assertEqual(self.saved[-1], ObservedPorts((0,), (self.a,)))

    @run
    async def test_worker_whose_site_never_listens_replaces_nobody(self):
        await self.run_app()
        pids = self.pids()
        self.program("serve('metrics', A, '127.0.0.1');")
        with self.assertRaisesRegex(WorkerError, f"on PORT within 2 s, only on {self.a}") as raised:
            await self.node_app.restart(replace(self.app, listen_timeout=2000))
        self.assertEqual((self.pids(), self.saved), (pids, []))
        self.assertIn(f"-s env.PORT {self.a}", raised.exception.remedies[0].command)

    @run
    async def test_server_on_all_addresses_goes_before_one_on_loopback(self):
        self.program("serve('metrics', A, '127.0.0.1'); setTimeout(() => serve('site', B), 600);")
        await self.run_app()
        self.assertEqual((await self.visit(), self.node_app.status().advice), ("site", ()))

    @run
    async def test_tie_is_reported_and_its_advice_chooses_the_other(self):
        self.program("serve('first', A); setTimeout(() => serve('second', B), 300);")
        await self.run_app()
        self.assertEqual(await self.visit(), "first")
        (advice,) = self.node_app.status().advice
        self.assertEqual(advice.key, "env.PORT")
        await self.node_app.restart(replace(self.app, env={"PORT": advice.value}))
        self.assertEqual(await self.visit(), "second")

    @run
    async def test_recorded_port_gets_visitors_without_a_wait(self):
        self.program("serve('site', A, '127.0.0.1'); whenTold(() => {});")
        await self.run_app(observed_ports=ObservedPorts((self.a,), loopback=True))
        self.assertEqual(await self.visit(), "site")

    @run
    async def test_server_that_loses_the_visitors_loses_their_connections(self):
        self.program(
            "serve('metrics', A).keepAliveTimeout = 0; whenTold(() => serve('site', env.PORT));"
        )
        await self.run_app(observed_ports=ObservedPorts((self.a,)))
        client = Client(self.edge.port)
        self.addCleanup(client.close)
        self.assertEqual(await in_thread(client.get), "metrics")
        self.write("go", "")
        with self.assertRaises(ConnectionError):
            await in_thread(client.answer)
        self.assertEqual(await self.visit(), "site")

    @run
    async def test_starting_worker_and_its_child_reach_their_own_inner_server(self):
        self.program(
            "serve(String(process.pid), A, '127.0.0.1', async () =>"
            " serve(String(await Promise.all([curled(A), fetched(A)])), env.PORT));"
        )
        self.converge()
        for start in (self.node_app.settled, self.node_app.restart):
            await start()
            self.assertEqual(await self.visit(), "{0},{0}".format(*self.pids()))

    @run
    async def test_apps_with_the_same_port_each_call_themselves(self):
        self.program(
            "serve(async (url) => url === '/api' ? env.OOD_APP"
            " : `${await fetched(A)} ${await curled(A)}`, A);"
        )
        apps, settings = {}, Settings(http_port=self.edge.port)
        for name, app in (("neighbour", replace(self.app, port=self.b)), ("app", self.app)):
            apps[name] = app
            self.monitor.converge(Document(settings=settings, apps={**apps}))
            await self.monitor.apps[name].settled()
        self.assertEqual(await self.visit(), "app app")
        self.assertEqual(await in_thread(get, self.a), "neighbour neighbour")

    @run
    async def test_port_of_another_program_stays_with_that_program(self):
        self.program("serve((url) => url === '/api' ? 'own' : fetched(A), A);")
        with socket.create_server(("127.0.0.1", self.a)):
            await self.run_app()
            self.assertEqual(await self.visit(), "own")
        self.assertEqual(self.texts().count(f"can't reach the app's port {self.a}"), 1)
        await self.run_app(running=False)
        await self.run_app(running=True)
        socket.create_server(("127.0.0.1", self.a)).close()

    @run
    async def test_own_ports_look_free_to_a_new_worker(self):
        self.program(
            "const ifFree = (port, then) => require('net').connect(port, '127.0.0.1',"
            " () => process.exit(1)).on('error', then);"
            "ifFree(env.PORT, () => ifFree(A, () => serve('site', A)));"
        )
        with socket.create_server(("127.0.0.1", self.app.port)):  # as the proxy does
            await self.run_app(overlap=True)
            await self.node_app.restart()
        self.assertEqual(await self.visit(), "site")

    @run
    async def test_port_that_an_app_has_tested_is_free_for_another_program(self):
        self.write("bind.py", f"import socket; socket.create_server(('127.0.0.1', {self.a}))")
        self.program(
            "const probe = serve('', A, () => { probe.close();"
            " require('child_process').execSync('python3 bind.py'); serve('site', env.PORT); });"
        )
        await self.run_app()
        self.assertEqual(await self.visit(), "site")

    @run
    async def test_draining_worker_can_still_call_itself(self):
        self.program(
            "serve(async (url) => { if (url === '/api') return 'data';"
            " console.log('asked'); await new Promise(whenTold); return fetched(env.PORT);"
            "}, env.PORT);"
        )
        await self.run_app()
        visitor = in_thread(get, self.edge.port)
        await until(lambda: "asked" in self.texts())
        self.converge(running=False)
        self.write("go", "")
        self.assertEqual(await visitor, "data")
