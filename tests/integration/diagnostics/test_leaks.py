"""A leak in a real worker."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon import preload
from tests.integration.alerts.watched import OVER, WatchedTests
from tests.support.apps import every_node
from tests.support.ood import COMMAND_SECONDS

LEAKING = """\
const seen = [];
function rememberVisit() { seen.push(new Array(40000).fill(0.5)); }
// V8's delay before a requested collection can't be sped up.
require('v8').setFlagsFromString('--expose-gc');
setInterval(require('vm').runInNewContext('gc'), 500);
setInterval(() => require('fs').existsSync('full') || rememberVisit(), 40);
require('http').createServer((request, response) => response.end()).listen(process.env.PORT);
"""
COLLECTING = """
const heap = require(process.argv[1]);
heap.measure();
heap.startSampling();
globalThis.kept = [Buffer.alloc(8 << 20), new Array(1 << 19).fill(0.5)];
Buffer.alloc(8 << 20);
const refused = heap.allocations({ pauseMs: 0 });
heap.collect();
const timer = setInterval(() => {
  const { collections, live } = heap.measure();
  if (collections === 0 || live.buffers > 12 << 20) return;
  console.log(JSON.stringify({ refused, live }));
  clearInterval(timer);
}, 100);
"""


class LeakTests(WatchedTests):
    def test_leak_is_announced_located_and_withdrawn(self) -> None:
        self.start()
        self.service.add_script("shop", LEAKING)
        heap = " --max-old-space-size=350 --max-semi-space-size=1"
        self.service.ood("config", "-a", "shop", "-s", "env.NODE_OPTIONS", heap)
        self.service.ood("restart", "shop")
        mail = self.told("The memory of shop", "heap limit", meanwhile=lambda: self.visit("shop"))
        self.assertRegex(mail.text, "maxMemoryRestart .* && ood restart shop")
        self.assertRegex(
            self.service.run("why", "shop").stdout, r"allocated in rememberVisit\s+server.js:2"
        )
        (self.service.directory / "shop/full").touch()
        self.told(OVER, "The memory of shop", meanwhile=lambda: self.visit("shop"))


class PreloadTests(SynchronousTestCase):
    def test_requested_collection_is_silent_and_a_long_pause_is_refused(self) -> None:
        module = Path(preload.__file__).with_name("heap.cjs")
        processes = [
            subprocess.Popen(
                [node, "--no-memory-reducer", "-e", COLLECTING, module],
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
            for node in every_node()
        ]
        for process in processes:
            self.addCleanup(process.kill)
        for process in processes:
            result = json.loads(process.communicate(timeout=COMMAND_SECONDS)[0])
            self.assertEqual(result["refused"]["stacks"], [])
            self.assertGreater(result["live"]["buffers"], 8 << 20)
