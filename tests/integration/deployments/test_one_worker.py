"""An app that loads and rewrites a file runs one worker, whatever ``instances`` says."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.sharedservice import shared_service

NAME, ORDERS = "orders.example", 20
SERVER = """
require('http').createServer((request, response) => {
  if (request.url === '/add') add();
  response.end(String(count()));
}).listen(process.env.PORT);
"""
IN_MEMORY = """const fs = require('fs'), file = %s;
const orders = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file)) : [];
const add = () => { orders.push(1); fs.writeFileSync(file, JSON.stringify(orders)) };
const count = () => orders.length;
"""
RECORDS_AND_LOG = """const fs = require('fs');
fs.mkdirSync('orders', { recursive: true });
const count = () => fs.readdirSync('orders').length;
if (fs.existsSync('history.txt')) fs.readFileSync('history.txt');
function add() {
  const file = `orders/${'x'.repeat(count() + 1)}.json`;
  fs.writeFileSync(file, '{}');
  fs.writeFileSync(file, JSON.stringify({ ...JSON.parse(fs.readFileSync(file)), paid: true }));
  fs.appendFileSync('history.txt', 'paid');
}
"""


class OneWorkerTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def start(self, store: str) -> None:
        self.service = shared_service(self)
        source = self.service.directory / self.id().rpartition(".")[2]
        source.mkdir()
        (source / "server.js").write_text(store + SERVER)
        (source / "package.json").write_text('{"main": "server.js"}')
        self.service.ood("init", NAME, str(source), "--instances", "2")
        self.service.ood("start", NAME)

    def status(self) -> str:
        return self.service.run("status", NAME, "--json").stdout

    def assert_keeps_orders(self, workers: int) -> None:
        port = self.service.http_port
        for _ in range(ORDERS):
            self.assertEqual(get(port, NAME, "/add").status, 200)
        self.service.run("restart", NAME)
        self.assertEqual(int(get(port, NAME).body), ORDERS)
        self.assertEqual(json.loads(self.status())["wanted"], workers)

    def test_file_that_the_code_names_gets_one_worker_from_the_start(self) -> None:
        self.start(IN_MEMORY % "'orders.json'")
        self.assertRegex(self.status(), "one worker.*orders.json")
        self.assert_keeps_orders(workers=1)

    def test_file_that_only_its_first_write_reveals_loses_no_order(self) -> None:
        self.start(IN_MEMORY % "['orders', 'json'].join('.')")
        self.assertEqual(json.loads(self.status())["wanted"], 2)
        self.assert_keeps_orders(workers=1)
        self.assertRegex(self.status(), "one worker.*orders.json")

    def test_records_and_a_log_keep_their_workers(self) -> None:
        self.start(RECORDS_AND_LOG)
        self.assert_keeps_orders(workers=2)
